package platform

import (
	"fmt"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// running is the clock that BootClock reads. It keeps running while the machine sleeps; see clock_gettime(3).
const running = unix.CLOCK_MONOTONIC

// pollPeerClosed is the event for a socket whose peer has closed it, even if data is unread.
const pollPeerClosed = unix.POLLHUP

// ExcludeFromDumps does nothing. macOS cannot exclude pages from a core dump, but Harden disables core dumps.
func ExcludeFromDumps([]byte) error { return nil }

func undumpable() error {
	if err := unix.PtraceDenyAttach(); err != nil {
		return fmt.Errorf("cannot block debuggers: %w", err)
	}
	return nil
}

// BootID returns an id that is unique to the current boot of the machine, or "" if the system provides none.
func BootID() string {
	id, _ := unix.Sysctl("kern.bootsessionuuid")
	return id
}

// CreationTime returns the creation time of the file at path in Unix nanoseconds, or 0 if the file system does not
// record it.
func CreationTime(path string) (int64, error) {
	var s syscall.Stat_t
	if err := syscall.Stat(path, &s); err != nil {
		return 0, err
	}
	return s.Birthtimespec.Nano(), nil
}

// Space returns the free and total bytes of the file system that holds path. Only bytes that this process may use count
// as free.
func Space(path string) (free, size uint64, err error) {
	var s unix.Statfs_t
	if err := unix.Statfs(path, &s); err != nil {
		return 0, 0, err
	}
	return s.Bavail * uint64(s.Bsize), s.Blocks * uint64(s.Bsize), nil
}

// DropCache does nothing on macOS, so the file's data stays cached until the memory is needed.
func DropCache(uintptr) {}

// BoundUnacked limits how long a TCP socket retransmits unacknowledged data. The limit is rounded up to whole seconds;
// see tcp(4).
func BoundUnacked(fd uintptr, limit time.Duration) error {
	return unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_RXT_CONNDROPTIME, int((limit+time.Second-1)/time.Second))
}

// macOS cannot kill a child with its parent. Instead, the child exits when its standard input closes.
func endWithParent(*syscall.SysProcAttr) {}
