//go:build unix

package platform

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// PrivateModes reports whether a file's mode determines who may read it.
const PrivateModes = true

// Map returns n zeroed bytes, rounded up to whole pages, outside the Go heap.
func Map(n int) ([]byte, error) {
	page := unix.Getpagesize()
	return unix.Mmap(-1, 0, (n+page-1)/page*page, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
}

// Unmap releases memory that Map returned.
func Unmap(mem []byte) error { return unix.Munmap(mem) }

// Lock keeps the pages of mem out of swap.
func Lock(mem []byte) error { return unix.Mlock(mem) }

// Harden disables core dumps and keeps other processes of the same user from reading this process's memory.
func Harden() error {
	if err := unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{}); err != nil {
		return fmt.Errorf("cannot disable core dumps: %w", err)
	}
	return undumpable()
}

// OpenFileLimit returns how many files and sockets the process may have open. Go has raised it to the hard limit.
func OpenFileLimit() int {
	limit := unix.Rlimit{Cur: 1024}
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) // After a failure, the traditional limit stands.
	return int(min(limit.Cur, math.MaxInt32))
}

// HungUp reports whether the peer has closed or reset a non-blocking socket, and whether it has left data unread. It
// consumes nothing.
func HungUp(socket uintptr) (closed, unread bool) {
	n, _, err := unix.Recvfrom(int(socket), make([]byte, 1), unix.MSG_PEEK)
	if err != nil {
		return errors.Is(err, unix.ECONNRESET), false
	}
	if n == 0 {
		return true, false
	}

	events := []unix.PollFd{{Fd: int32(socket), Events: unix.POLLIN | pollPeerClosed}}
	_, _ = unix.Poll(events, 0) // After a failure no event is set, so the socket counts as open.
	return events[0].Revents&(pollPeerClosed|unix.POLLHUP) != 0, true
}

// BootClock returns the time since a fixed moment, including time that the machine spent suspended.
func BootClock() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(running, &ts); err != nil {
		// This happens only on Linux before 2.6.39.
		panic("the kernel lacks a clock that this program needs: " + err.Error())
	}
	return time.Duration(ts.Nano())
}

// LockFile locks f without waiting. It returns ErrHeld if another process holds the lock.
func LockFile(f *os.File) error {
	err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return ErrHeld
	}
	return err
}

// UnlockFile releases the lock on f.
func UnlockFile(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_UN) }

// SyncDir makes renames and new names in dir durable.
func SyncDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(Sync(f), f.Close())
}

// FileOf returns the identity and size of the file that info describes.
func FileOf(info fs.FileInfo) (File, bool) {
	s, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return File{}, false
	}
	return fileOf(s), true
}

// StatFile returns the identity and size of the file at path. It takes about half a microsecond and does not allocate.
func StatFile(path string) (File, error) {
	var s syscall.Stat_t
	if err := syscall.Stat(path, &s); err != nil {
		return File{}, err
	}
	return fileOf(&s), nil
}

func fileOf(s *syscall.Stat_t) File {
	return File{Device: uint64(s.Dev), Number: s.Ino, Size: s.Size}
}

// OwnedByUser reports whether the file belongs to the user of this process.
func OwnedByUser(info fs.FileInfo) bool {
	s, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(s.Uid) == os.Geteuid()
}

// Owner returns the IDs of a file's user and group.
func Owner(info fs.FileInfo) (user, group int) {
	s := info.Sys().(*syscall.Stat_t)
	return int(s.Uid), int(s.Gid)
}

// Inodes returns the free and total inodes of the file system that holds path. Both are 0 if that is unknown.
func Inodes(path string) (free, total uint64) {
	var s unix.Statfs_t
	if err := unix.Statfs(path, &s); err != nil {
		return 0, 0
	}
	return uint64(max(0, s.Ffree)), s.Files //nolint:unconvert // It is signed on FreeBSD.
}

// DiskFull reports whether err means that the disk or the quota is full.
func DiskFull(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

// DiskTrouble reports whether err is a disk error that may go away by itself.
func DiskTrouble(err error) bool {
	return DiskFull(err) || errors.Is(err, unix.EIO) || errors.Is(err, unix.EROFS) || errors.Is(err, unix.ESTALE)
}

// Stdout returns a duplicate descriptor for standard output.
func Stdout() (*os.File, error) {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	fd, err := unix.Dup(int(os.Stdout.Fd()))
	if err != nil {
		return nil, err
	}
	unix.CloseOnExec(fd)
	return os.NewFile(uintptr(fd), "stdout"), nil
}

// DetachChild shields a child process from signals typed at the terminal. Where the system supports it, the child is
// also killed when this process exits.
func DetachChild(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	endWithParent(cmd.SysProcAttr)
}

// AwaitInput waits up to a given time for input on a terminal, and reports whether a read would return at once.
func AwaitInput(terminal *os.File, wait time.Duration) bool {
	for {
		if n, err := awaitReadable(int(terminal.Fd()), wait); err != unix.EINTR {
			return err == nil && n > 0
		}
	}
}

// awaitReadable prefers select, because poll does not work with terminals on macOS. But select has too few bits for a
// process with many open files.
func awaitReadable(fd int, wait time.Duration) (int, error) {
	const selectable = 1024
	if fd >= selectable {
		return unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, int(wait.Milliseconds()))
	}

	var readable unix.FdSet
	readable.Set(fd)
	timeout := unix.NsecToTimeval(wait.Nanoseconds())
	return unix.Select(fd+1, &readable, nil, nil, &timeout)
}

// InterruptJob does what Ctrl-C does on a terminal that is not in raw mode: it interrupts this process, and the script
// that runs it. It returns only if this process ignores or handles the signal.
func InterruptJob() {
	_ = unix.Kill(0, unix.SIGINT)
	time.Sleep(time.Second) // Another thread may receive the signal.
}
