package platform

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// running is the clock that BootClock reads. It keeps running during suspend.
const running = unix.CLOCK_BOOTTIME

// pollPeerClosed is the event for a socket whose peer has closed it, even if data is unread.
const pollPeerClosed = unix.POLLRDHUP

// ExcludeFromDumps excludes the pages of mem from core dumps.
func ExcludeFromDumps(mem []byte) error { return unix.Madvise(mem, unix.MADV_DONTDUMP) }

// undumpable disables core dumps, and also denies ptrace and /proc/PID/mem to other processes of the same user.
func undumpable() error {
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return fmt.Errorf("cannot protect the process from memory dumps: %w", err)
	}
	return nil
}

// BootID returns an id that is unique to the current boot of the machine, or "" if the system provides none.
func BootID() string {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id") // random(4)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}

// CreationTime returns the creation time of the file at path in Unix nanoseconds, or 0 if the file system does not
// record it.
func CreationTime(path string) (int64, error) {
	var stat unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_BTIME, &stat); err != nil {
		return 0, err
	}
	if stat.Mask&unix.STATX_BTIME == 0 {
		return 0, nil
	}
	return stat.Btime.Sec*1e9 + int64(stat.Btime.Nsec), nil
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

// DropCache drops a synced file from the page cache, so that the next read comes from the disk. Failures are ignored.
func DropCache(fd uintptr) { _ = unix.Fadvise(int(fd), 0, 0, unix.FADV_DONTNEED) }

// BoundUnacked limits how long data sent on a TCP socket may remain unacknowledged; see tcp(7).
func BoundUnacked(fd uintptr, limit time.Duration) error {
	return unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(limit.Milliseconds()))
}

func endWithParent(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGKILL }

// ClaimFile takes or releases a lock that keeps other claimants out, but no readers. It returns ErrHeld if the file is
// claimed already. It locks one byte far beyond the end, because SMB mounts deny reads of locked bytes.
func ClaimFile(f *os.File, held bool) error {
	lock := unix.Flock_t{Type: unix.F_UNLCK, Start: 1 << 62, Len: 1}
	if held {
		lock.Type = unix.F_WRLCK
	}
	err := unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &lock)
	if err == unix.EAGAIN || err == unix.EACCES {
		return ErrHeld
	}
	return err
}
