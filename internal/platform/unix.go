//go:build unix

package platform

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// PrivateModes says that the mode of a file tells who may read it.
const PrivateModes = true

// Map returns n zeroed bytes, rounded up to whole pages, outside the Go heap.
func Map(n int) ([]byte, error) {
	page := unix.Getpagesize()
	return unix.Mmap(-1, 0, (n+page-1)/page*page, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
}

// Unmap gives back what Map returned.
func Unmap(mem []byte) error { return unix.Munmap(mem) }

// Lock keeps the pages of mem out of swap.
func Lock(mem []byte) error { return unix.Mlock(mem) }

// Harden forbids core dumps, and other processes of this user to read the memory.
func Harden() error {
	if err := unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{}); err != nil {
		return fmt.Errorf("forbid core dumps: %w", err)
	}
	return undumpable()
}

// Running is the time since some fixed moment, with what the machine was suspended for.
func Running() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(running, &ts); err != nil {
		panic("the kernel lacks a clock that this program needs: " + err.Error()) // Linux before 2.6.39
	}
	return time.Duration(ts.Nano())
}

// LockFile takes the lock of f without waiting; ErrHeld when another process has it.
func LockFile(f *os.File) error {
	err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return ErrHeld
	}
	return err
}

// UnlockFile gives the lock back.
func UnlockFile(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_UN) }

// SyncDir makes renames and new names in dir durable.
func SyncDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(Sync(f), f.Close())
}

// FileOf says which file info is about.
func FileOf(info fs.FileInfo) (File, bool) {
	s, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return File{}, false
	}
	return fileOf(s), true
}

// Look says which file the path names. It takes half a microsecond and no memory.
func Look(path string) (File, error) {
	var s syscall.Stat_t
	if err := syscall.Stat(path, &s); err != nil {
		return File{}, err
	}
	return fileOf(&s), nil
}

func fileOf(s *syscall.Stat_t) File {
	return File{Device: uint64(s.Dev), Number: s.Ino, Size: s.Size}
}

// Mine reports whether the file belongs to the user of this process.
func Mine(info fs.FileInfo) bool {
	s, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(s.Uid) == os.Geteuid()
}

// DiskFull reports whether err says that there is no room.
func DiskFull(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

// DiskTrouble reports whether err is one of the disk, which may be over by itself.
func DiskTrouble(err error) bool {
	return DiskFull(err) || errors.Is(err, unix.EIO) || errors.Is(err, unix.EROFS) || errors.Is(err, unix.ESTALE)
}

// Stdout returns a descriptor of its own for standard output.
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

// Apart keeps signals that are typed at the terminal from a child, and has it end with this process where the system can.
func Apart(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	endWithParent(cmd.SysProcAttr)
}
