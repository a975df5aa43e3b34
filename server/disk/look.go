package disk

import (
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/internal/hung"
)

// probeTimeout limits the wait for a file system, which may hang.
const probeTimeout = 250 * time.Millisecond

// Probe reads a value from a file system that may hang. A hung read does not block a metrics scrape.
type Probe[T any] struct {
	Read  func() (T, error)
	busy  atomic.Bool
	last  atomic.Pointer[T]
	guard hung.Guard
}

// Now reads and returns the value. It returns nil if the read fails or times out. If another caller is waiting for a
// read, Now returns the previous result.
func (l *Probe[T]) Now() *T {
	if !l.busy.CompareAndSwap(false, true) {
		return l.last.Load()
	}
	defer l.busy.Store(false)

	v, err := hung.Within(probeTimeout, &l.guard, l.Read)
	if err != nil {
		l.last.Store(nil)
		return nil
	}
	l.last.Store(&v)
	return &v
}
