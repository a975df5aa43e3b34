package platform

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
)

// PrivateModes says that the mode of a file tells who may read it. Here its folder's access list does.
const PrivateModes = false

// Map returns n zeroed bytes, rounded up to whole pages, outside the Go heap.
func Map(n int) ([]byte, error) {
	page := os.Getpagesize()
	n = (n + page - 1) / page * page
	at, err := windows.VirtualAlloc(0, uintptr(n), windows.MEM_RESERVE|windows.MEM_COMMIT, windows.PAGE_READWRITE)
	if err != nil {
		return nil, err
	}
	return unsafe.Slice(*(**byte)(unsafe.Pointer(&at)), n), nil
}

// Unmap gives back what Map returned.
func Unmap(mem []byte) error {
	return windows.VirtualFree(uintptr(unsafe.Pointer(unsafe.SliceData(mem))), 0, windows.MEM_RELEASE)
}

// Lock keeps the pages of mem out of the paging file.
func Lock(mem []byte) error {
	return windows.VirtualLock(uintptr(unsafe.Pointer(unsafe.SliceData(mem))), uintptr(len(mem)))
}

// Hide does nothing: see Harden.
func Hide([]byte) error { return nil }

// Harden keeps Windows Error Reporting from making a dump when the process crashes. Who may debug the process can read its memory.
func Harden() error {
	windows.SetErrorMode(windows.SEM_FAILCRITICALERRORS | windows.SEM_NOGPFAULTERRORBOX)
	return nil
}

// Running is the time since the machine was started, with what it was suspended for.
func Running() time.Duration { return windows.DurationSinceBoot() }

// BootID names the time since the machine was started; "" where the system does not.
func BootID() string { return "" }

// lockAt is a byte that no file has: what is locked nobody else can read.
var lockAt = windows.Overlapped{OffsetHigh: 1 << 30}

// LockFile takes the lock of f without waiting; ErrHeld when another process has it.
func LockFile(f *os.File) error {
	at := lockAt
	err := windows.LockFileEx(windows.Handle(f.Fd()), windows.LOCKFILE_EXCLUSIVE_LOCK|windows.LOCKFILE_FAIL_IMMEDIATELY, 0, 1, 0, &at)
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return ErrHeld
	}
	return err
}

// UnlockFile gives the lock back.
func UnlockFile(f *os.File) error {
	at := lockAt
	return windows.UnlockFileEx(windows.Handle(f.Fd()), 0, 1, 0, &at)
}

// SyncDir does nothing: folders cannot be synced, and NTFS logs what happens to names.
func SyncDir(string) error { return nil }

// FileOf says which file info is about, by the time at which it was made.
func FileOf(info fs.FileInfo) (File, bool) {
	s, ok := info.Sys().(*syscall.Win32FileAttributeData)
	if !ok {
		return File{}, false
	}
	return File{Number: uint64(s.CreationTime.Nanoseconds()), Size: info.Size()}, true
}

// Look says which file the path names.
func Look(path string) (File, error) {
	info, err := os.Stat(path)
	if err != nil {
		return File{}, err
	}
	f, _ := FileOf(info)
	return f, nil
}

// Mine reports whether the file belongs to the user of this process; it is asked where PrivateModes is true.
func Mine(fs.FileInfo) bool { return true }

// DiskFull reports whether err says that there is no room.
func DiskFull(err error) bool {
	return errors.Is(err, windows.ERROR_DISK_FULL) || errors.Is(err, windows.ERROR_HANDLE_DISK_FULL) || errors.Is(err, windows.ERROR_DISK_QUOTA_EXCEEDED)
}

// DiskTrouble reports whether err is one of the disk, which may be over by itself.
func DiskTrouble(err error) bool { return DiskFull(err) || errors.Is(err, windows.ERROR_WRITE_PROTECT) }

// Born returns when the file at path was made, in Unix nanoseconds.
func Born(path string) (int64, error) {
	f, err := Look(path)
	return int64(f.Number), err
}

// Space returns how many bytes of the volume that holds path are free for this process, and how many it has.
func Space(path string) (free, size uint64, err error) {
	name, err := windows.UTF16PtrFromString(path)
	if err != nil {
		return 0, 0, err
	}
	err = windows.GetDiskFreeSpaceEx(name, &free, &size, nil)
	return free, size, err
}

// Forget does nothing: what was read stays cached until the memory is needed.
func Forget(uintptr) {}

// BoundUnacked bounds how long a TCP socket sends again what nobody acknowledges.
func BoundUnacked(fd uintptr, limit time.Duration) error {
	return windows.SetsockoptInt(windows.Handle(fd), windows.IPPROTO_TCP, windows.TCP_MAXRT, int((limit+time.Second-1)/time.Second))
}

// Stdout returns a handle of its own for standard output.
func Stdout() (*os.File, error) {
	var own windows.Handle
	self := windows.CurrentProcess()
	if err := windows.DuplicateHandle(self, windows.Handle(os.Stdout.Fd()), self, &own, 0, false, windows.DUPLICATE_SAME_ACCESS); err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(own), "stdout"), nil
}

// Apart keeps Ctrl-C at the terminal from a child, which notices the end of its standard input when this process ends.
func Apart(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: windows.CREATE_NEW_PROCESS_GROUP}
}
