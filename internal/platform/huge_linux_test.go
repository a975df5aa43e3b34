// The race detector makes memory of its own resident for each allocation.

//go:build !race

package platform

import (
	"fmt"
	"math"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// advised reports whether the mapping that has an address asks for huge pages: proc_pid_smaps(5).
func advised(at uintptr) bool {
	all, _ := os.ReadFile("/proc/self/smaps")
	var from, to uintptr
	for line := range strings.Lines(string(all)) {
		var a, b uintptr
		if n, _ := fmt.Sscanf(line, "%x-%x", &a, &b); n == 2 {
			from, to = a, b
		}
		if from <= at && at < to && strings.HasPrefix(line, "VmFlags:") {
			return strings.Contains(line, " hg")
		}
	}
	return false
}

// HugeHeap relies on what the runtime does and does not promise. Each case needs a new heap, and so a process of its own.
func TestHugeHeap(t *testing.T) {
	if name := os.Getenv("HUGE_HEAP_CASE"); name != "" {
		tryHugeHeap(t, name)
		return
	}
	for name, debug := range map[string]string{"usual": "", "turned off": "disablethp=1", "too large": "", "little room": ""} {
		cmd := exec.Command(os.Args[0], "-test.run=^TestHugeHeap$")
		cmd.Env = append(os.Environ(), "HUGE_HEAP_CASE="+name, "GODEBUG="+debug)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
}

func tryHugeHeap(t *testing.T, name string) {
	size := 512 << 20
	if name == "too large" {
		size = math.MaxInt / 4
	}
	if name == "little room" { // for a quarter
		size = 1 << 30
		room := uint64(statusKiB(t, "VmSize:")+768<<10) << 10
		if err := unix.Setrlimit(unix.RLIMIT_AS, &unix.Rlimit{Cur: room, Max: room}); err != nil {
			t.Fatal(err)
		}
	}
	runtime.GC()
	runtime.KeepAlive(make([]byte, 16<<20)) // the heap ends with memory that was used before
	runtime.GC()
	HugeHeap(size)
	if peak := statusKiB(t, "VmHWM:"); peak > 128<<10 {
		t.Errorf("%d KiB were resident", peak)
	}
	later := make([]byte, 32<<20)
	if got, want := advised(uintptr(unsafe.Pointer(&later[len(later)-1]))), (name == "usual" || name == "little room") && hugeOnRequest(); got != want {
		t.Errorf("huge pages: %v, want %v", got, want)
	}
}

func statusKiB(t *testing.T, field string) (n int) {
	status, _ := os.ReadFile("/proc/self/status")
	_, rest, _ := strings.Cut(string(status), field)
	if _, err := fmt.Sscan(rest, &n); err != nil {
		t.Fatal(field, err)
	}
	return n
}
