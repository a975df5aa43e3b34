package platform

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const running = unix.CLOCK_BOOTTIME

// Hide leaves the pages of mem out of core dumps.
func Hide(mem []byte) error { return unix.Madvise(mem, unix.MADV_DONTDUMP) }

// undumpable also refuses ptrace and /proc/PID/mem to other processes of the same user.
func undumpable() error {
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return fmt.Errorf("make the process not dumpable: %w", err)
	}
	return nil
}

// BootID names the time since the machine was started; "" where the system does not.
func BootID() string {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id") // random(4)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}

// Born returns when the file at path was made, in Unix nanoseconds; 0 where the file system does not say.
func Born(path string) (int64, error) {
	var stat unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_BTIME, &stat); err != nil {
		return 0, err
	}
	if stat.Mask&unix.STATX_BTIME == 0 {
		return 0, nil
	}
	return stat.Btime.Sec*1e9 + int64(stat.Btime.Nsec), nil
}

// Space returns how many bytes of the file system that holds path are free for this process, and how many it has.
func Space(path string) (free, size uint64, err error) {
	var s unix.Statfs_t
	if err := unix.Statfs(path, &s); err != nil {
		return 0, 0, err
	}
	return s.Bavail * uint64(s.Bsize), s.Blocks * uint64(s.Bsize), nil
}

// Forget has the system read a file, which was synced, from the disk the next time. It is no error when it does not.
func Forget(fd uintptr) { _ = unix.Fadvise(int(fd), 0, 0, unix.FADV_DONTNEED) }

// BoundUnacked bounds how long what a TCP socket sent may be unacknowledged: tcp(7).
func BoundUnacked(fd uintptr, limit time.Duration) error {
	return unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(limit.Milliseconds()))
}

func endWithParent(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGKILL }
