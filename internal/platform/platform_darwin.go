package platform

import (
	"fmt"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const running = unix.CLOCK_MONOTONIC // goes on while the machine sleeps: clock_gettime(3)

// Hide does nothing: macOS has no way to leave pages out of a dump, and Harden forbids the dump.
func Hide([]byte) error { return nil }

func undumpable() error {
	if err := unix.PtraceDenyAttach(); err != nil {
		return fmt.Errorf("refuse debuggers: %w", err)
	}
	return nil
}

// BootID names the time since the machine was started; "" where the system does not.
func BootID() string {
	id, _ := unix.Sysctl("kern.bootsessionuuid")
	return id
}

// Born returns when the file at path was made, in Unix nanoseconds; 0 where the file system does not say.
func Born(path string) (int64, error) {
	var s syscall.Stat_t
	if err := syscall.Stat(path, &s); err != nil {
		return 0, err
	}
	return s.Birthtimespec.Nano(), nil
}

// Space returns how many bytes of the file system that holds path are free for this process, and how many it has.
func Space(path string) (free, size uint64, err error) {
	var s unix.Statfs_t
	if err := unix.Statfs(path, &s); err != nil {
		return 0, 0, err
	}
	return s.Bavail * uint64(s.Bsize), s.Blocks * uint64(s.Bsize), nil
}

// Forget does nothing: what was read stays cached until the memory is needed.
func Forget(uintptr) {}

// BoundUnacked bounds how long a TCP socket sends again what nobody acknowledges, in whole seconds: tcp(4).
func BoundUnacked(fd uintptr, limit time.Duration) error {
	return unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_RXT_CONNDROPTIME, int((limit+time.Second-1)/time.Second))
}

func endWithParent(*syscall.SysProcAttr) {} // the child notices the end of its standard input
