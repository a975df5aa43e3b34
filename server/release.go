package server

import (
	"runtime"
	"runtime/debug"
	"time"
)

// releaseDelay lets the request that sealed the node end, because it still refers to the decrypted records.
const releaseDelay = 500 * time.Millisecond

// releaseMemorySoon returns freed memory to the system after a seal. It holds copies of keys that cannot be wiped, and
// an idle node would keep it for minutes.
func (n *node) releaseMemorySoon() {
	if n.sharesProcess {
		return
	}
	time.AfterFunc(releaseDelay, func() {
		runtime.GC() // Pooled buffers survive one collection.
		debug.FreeOSMemory()
	})
}
