package platform

import (
	"os"
	"runtime/debug"
	"strings"

	"golang.org/x/sys/unix"
)

const hugePiece = 8 << 20

// HugeHeap asks for transparent huge pages for the next size bytes that the heap grows by. It does nothing unless the kernel gives them
// only to those who ask. Where memory or address space are short it asks for a half, a quarter, or nothing. Only pages that are used take memory.
//
// Go has no such call. But its runtime never unmaps heap and prefers what it has mapped to more, so advice on allocations outlasts
// them. They are many small ones: the runtime clears, and so touches, all of one that begins in memory which was used before.
func HugeHeap(size int) {
	if !hugeOnRequest() {
		return
	}
	size = int(min(int64(size), debug.SetMemoryLimit(-1))) // beyond GOMEMLIMIT, each piece would start a collection
	for _, size := range []int{size, size / 2, size / 4} {
		if probe, err := Map(2 * size); err == nil { // an allocation that fails would end the process
			_ = Unmap(probe)
			adviseHeap(size)
			return
		}
	}
}

func adviseHeap(size int) {
	pieces := make([][]byte, size/hugePiece)
	for i := range pieces {
		pieces[i] = make([]byte, hugePiece)
		_ = unix.Madvise(pieces[i], unix.MADV_HUGEPAGE) // ordinary pages work, too
	}
	clear(pieces)
	debug.FreeOSMemory() // or the runtime would count them as resident
}

// hugeOnRequest reports whether to ask: https://docs.kernel.org/admin-guide/mm/transhuge.html. With strict accounting of memory (proc(5)),
// what was mapped and never touched would be missing for other programs.
func hugeOnRequest() bool {
	mode, _ := os.ReadFile("/sys/kernel/mm/transparent_hugepage/enabled")
	accounting, err := os.ReadFile("/proc/sys/vm/overcommit_memory")
	return strings.Contains(string(mode), "[madvise]") && err == nil && strings.TrimSpace(string(accounting)) != "2" &&
		!strings.Contains(os.Getenv("GODEBUG"), "disablethp=1")
}
