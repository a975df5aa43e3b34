package platform

import (
	"fmt"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// running is the clock that BootClock reads. No FreeBSD clock is documented to keep running during suspend.
const running = unix.CLOCK_MONOTONIC

// pollPeerClosed is the event for a socket whose peer has closed it, even if data is unread.
const pollPeerClosed = unix.POLLRDHUP

// ExcludeFromDumps excludes the pages of mem from core dumps.
func ExcludeFromDumps(mem []byte) error { return unix.Madvise(mem, unix.MADV_NOCORE) }

// undumpable disables core dumps and also blocks debuggers; see procctl(2).
func undumpable() error {
	const (
		pid          = 0 // P_PID
		traceCtl     = 7 // PROC_TRACE_CTL
		traceDisable = 2 // PROC_TRACE_CTL_DISABLE
	)
	how := int32(traceDisable)
	if _, _, errno := unix.Syscall6(unix.SYS_PROCCTL, pid, uintptr(os.Getpid()), traceCtl, uintptr(unsafe.Pointer(&how)), 0, 0); errno != 0 {
		return fmt.Errorf("cannot protect the process from memory dumps: %w", errno)
	}
	return nil
}

// BootID returns an id that is unique to the current boot of the machine, or "" if the system provides none.
func BootID() string {
	id, _ := unix.Sysctl("kern.boot_id")
	return id
}

// CreationTime returns the creation time of the file at path in Unix nanoseconds, or 0 if the file system does not
// record it.
func CreationTime(path string) (int64, error) {
	var s syscall.Stat_t
	if err := syscall.Stat(path, &s); err != nil {
		return 0, err
	}
	return max(0, s.Birthtimespec.Nano()), nil // A file system that records no birth time reports -1 s.
}

// Space returns the free and total bytes of the file system that holds path. Only bytes that this process may use count
// as free.
func Space(path string) (free, size uint64, err error) {
	var s unix.Statfs_t
	if err := unix.Statfs(path, &s); err != nil {
		return 0, 0, err
	}
	return uint64(max(0, s.Bavail)) * s.Bsize, s.Blocks * s.Bsize, nil
}

// DropCache drops a synced file from the page cache, so that the next read comes from the disk. Failures are ignored.
func DropCache(fd uintptr) { _ = unix.Fadvise(int(fd), 0, 0, unix.FADV_DONTNEED) }

// BoundUnacked limits how long a sending TCP connection may make no progress. The limit is rounded up to whole seconds;
// see tcp(4).
func BoundUnacked(fd uintptr, limit time.Duration) error {
	const maxUnackTime = 68 // TCP_MAXUNACKTIME
	return unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, maxUnackTime, int((limit+time.Second-1)/time.Second))
}

func endWithParent(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGKILL }
