package platform

import (
	"fmt"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const running = unix.CLOCK_MONOTONIC // there is no clock that is said to go on while the machine is suspended

// Hide leaves the pages of mem out of core dumps.
func Hide(mem []byte) error { return unix.Madvise(mem, unix.MADV_NOCORE) }

// undumpable also refuses debuggers: procctl(2).
func undumpable() error {
	const (
		pid          = 0 // P_PID
		traceCtl     = 7 // PROC_TRACE_CTL
		traceDisable = 2 // PROC_TRACE_CTL_DISABLE
	)
	how := int32(traceDisable)
	if _, _, errno := unix.Syscall6(unix.SYS_PROCCTL, pid, uintptr(os.Getpid()), traceCtl, uintptr(unsafe.Pointer(&how)), 0, 0); errno != 0 {
		return fmt.Errorf("make the process not dumpable: %w", errno)
	}
	return nil
}

// BootID names the time since the machine was started; "" where the system does not.
func BootID() string {
	id, _ := unix.Sysctl("kern.boot_id")
	return id
}

// Born returns when the file at path was made, in Unix nanoseconds; 0 where the file system does not say.
func Born(path string) (int64, error) {
	var s syscall.Stat_t
	if err := syscall.Stat(path, &s); err != nil {
		return 0, err
	}
	return max(0, s.Birthtimespec.Nano()), nil // -1 s: the file system does not say
}

// Space returns how many bytes of the file system that holds path are free for this process, and how many it has.
func Space(path string) (free, size uint64, err error) {
	var s unix.Statfs_t
	if err := unix.Statfs(path, &s); err != nil {
		return 0, 0, err
	}
	return uint64(max(0, s.Bavail)) * s.Bsize, s.Blocks * s.Bsize, nil
}

// Forget has the system read a file, which was synced, from the disk the next time. It is no error when it does not.
func Forget(fd uintptr) { _ = unix.Fadvise(int(fd), 0, 0, unix.FADV_DONTNEED) }

// BoundUnacked bounds how long a TCP connection that sends may make no progress, in whole seconds: tcp(4).
func BoundUnacked(fd uintptr, limit time.Duration) error {
	const maxUnackTime = 68 // TCP_MAXUNACKTIME
	return unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, maxUnackTime, int((limit+time.Second-1)/time.Second))
}

func endWithParent(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGKILL }
