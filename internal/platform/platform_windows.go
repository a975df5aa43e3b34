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

// PrivateModes reports whether a file's mode determines who may read it. It is false on Windows, where the folder's
// access control list determines that.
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

// Unmap releases memory that Map returned.
func Unmap(mem []byte) error {
	return windows.VirtualFree(uintptr(unsafe.Pointer(unsafe.SliceData(mem))), 0, windows.MEM_RELEASE)
}

// Lock keeps the pages of mem out of the paging file.
func Lock(mem []byte) error {
	return windows.VirtualLock(uintptr(unsafe.Pointer(unsafe.SliceData(mem))), uintptr(len(mem)))
}

// ExcludeFromDumps does nothing on Windows; see Harden.
func ExcludeFromDumps([]byte) error { return nil }

// Harden keeps Windows Error Reporting from making a dump when the process crashes. A user who may debug the process
// can still read its memory.
func Harden() error {
	windows.SetErrorMode(windows.SEM_FAILCRITICALERRORS | windows.SEM_NOGPFAULTERRORBOX)
	return nil
}

// HungUp always reports false on Windows, where Go's sockets cannot be examined without blocking.
func HungUp(uintptr) (closed, unread bool) { return false, false }

// BootClock returns the time since the machine started, including time spent suspended.
func BootClock() time.Duration { return windows.DurationSinceBoot() }

// BootID returns "", because Windows provides no boot id.
func BootID() string { return "" }

// lockAt is the offset of the byte that LockFile locks. It lies beyond the end of any file, because other processes
// cannot read a locked range.
var lockAt = windows.Overlapped{OffsetHigh: 1 << 30}

// LockFile locks f without waiting. It returns ErrHeld if another process holds the lock.
func LockFile(f *os.File) error {
	at := lockAt
	err := windows.LockFileEx(windows.Handle(f.Fd()), windows.LOCKFILE_EXCLUSIVE_LOCK|windows.LOCKFILE_FAIL_IMMEDIATELY, 0, 1, 0, &at)
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return ErrHeld
	}
	return err
}

// UnlockFile releases the lock on f.
func UnlockFile(f *os.File) error {
	at := lockAt
	return windows.UnlockFileEx(windows.Handle(f.Fd()), 0, 1, 0, &at)
}

// SyncDir does nothing. Windows cannot sync a folder, and NTFS journals changes to names.
func SyncDir(string) error { return nil }

// FileOf returns the identity of the file that info describes. On Windows, the identity is the file's creation time.
func FileOf(info fs.FileInfo) (File, bool) {
	s, ok := info.Sys().(*syscall.Win32FileAttributeData)
	if !ok {
		return File{}, false
	}
	return File{Number: uint64(s.CreationTime.Nanoseconds()), Size: info.Size()}, true
}

// StatFile returns the identity and size of the file at path.
func StatFile(path string) (File, error) {
	info, err := os.Stat(path)
	if err != nil {
		return File{}, err
	}
	f, _ := FileOf(info)
	return f, nil
}

// OwnedByUser reports whether the file belongs to this process's user. On Windows it always returns true, and callers
// use it only where PrivateModes is true.
func OwnedByUser(fs.FileInfo) bool { return true }

// Owner returns 0, like root, because Windows has no numeric owners.
func Owner(fs.FileInfo) (user, group int) { return 0, 0 }

// Inodes returns 0, because Windows does not count inodes.
func Inodes(string) (free, total uint64) { return 0, 0 }

// DiskFull reports whether err means that the disk or the quota is full.
func DiskFull(err error) bool {
	return errors.Is(err, windows.ERROR_DISK_FULL) || errors.Is(err, windows.ERROR_HANDLE_DISK_FULL) || errors.Is(err, windows.ERROR_DISK_QUOTA_EXCEEDED)
}

// DiskTrouble reports whether err is a disk error that may go away by itself.
func DiskTrouble(err error) bool { return DiskFull(err) || errors.Is(err, windows.ERROR_WRITE_PROTECT) }

// CreationTime returns the creation time of the file at path in Unix nanoseconds.
func CreationTime(path string) (int64, error) {
	f, err := StatFile(path)
	return int64(f.Number), err
}

// Space returns the free and total bytes of the volume that holds path. Only bytes that this process may use count as
// free.
func Space(path string) (free, size uint64, err error) {
	name, err := windows.UTF16PtrFromString(path)
	if err != nil {
		return 0, 0, err
	}
	err = windows.GetDiskFreeSpaceEx(name, &free, &size, nil)
	return free, size, err
}

// DropCache does nothing on Windows, so the file's data stays cached until the memory is needed.
func DropCache(uintptr) {}

// BoundUnacked limits how long a TCP socket retransmits unacknowledged data.
func BoundUnacked(fd uintptr, limit time.Duration) error {
	return windows.SetsockoptInt(windows.Handle(fd), windows.IPPROTO_TCP, windows.TCP_MAXRT, int((limit+time.Second-1)/time.Second))
}

// Stdout returns a duplicate handle for standard output.
func Stdout() (*os.File, error) {
	var own windows.Handle
	self := windows.CurrentProcess()
	if err := windows.DuplicateHandle(self, windows.Handle(os.Stdout.Fd()), self, &own, 0, false, windows.DUPLICATE_SAME_ACCESS); err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(own), "stdout"), nil
}

// DetachChild shields a child process from Ctrl-C at the terminal. The child detects this process's exit when its
// standard input closes.
func DetachChild(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: windows.CREATE_NEW_PROCESS_GROUP}
}

// OpenFileLimit returns how many handles a process may have open.
func OpenFileLimit() int { return 1 << 24 }

var (
	peekConsoleInput = windows.NewLazySystemDLL("kernel32.dll").NewProc("PeekConsoleInputW")
	readConsoleInput = windows.NewLazySystemDLL("kernel32.dll").NewProc("ReadConsoleInputW")
)

// AwaitInput waits up to a given time for input on a terminal, and reports whether a read would return at once.
func AwaitInput(terminal *os.File, wait time.Duration) bool {
	for end := time.Now().Add(wait); ; {
		left := uint32(max(0, time.Until(end).Milliseconds()))
		state, _ := windows.WaitForSingleObject(windows.Handle(terminal.Fd()), left)
		if state != windows.WAIT_OBJECT_0 {
			return false
		}
		var event struct { // INPUT_RECORD with a KEY_EVENT_RECORD
			kind uint16
			down int32
			_    [3]uint16
			char uint16
			_    uint32
		}
		next := func(call *windows.LazyProc) bool {
			var n uint32
			ok, _, _ := call.Call(terminal.Fd(), uintptr(unsafe.Pointer(&event)), 1, uintptr(unsafe.Pointer(&n)))
			return ok != 0
		}
		if next(peekConsoleInput) && event.kind == windows.KEY_EVENT && event.down != 0 && event.char != 0 {
			return true
		}
		if !next(readConsoleInput) { // Other events, such as the release of a key, give a read nothing to return.
			return false
		}
	}
}

// InterruptJob does what Ctrl-C does on a terminal that is not in raw mode: it interrupts this process, and the script
// that runs it. It returns only if this process ignores or handles the signal.
func InterruptJob() {
	_ = windows.GenerateConsoleCtrlEvent(windows.CTRL_C_EVENT, 0)
	time.Sleep(time.Second) // Another thread receives the signal.
}
