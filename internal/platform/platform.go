// Package platform hides the differences between operating systems: memory that is locked and excluded from dumps, a
// clock that keeps running during suspend, file locks and file identities, and signals between a process and its
// children. There is one file for each system.
//
// Every system has the same functions. If a system lacks a protection, the function silently omits it, and
// docs/design/security.md lists the omission. The most important invariant is that LockFile never lets two processes
// hold the same file.
package platform

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
)

// Sync is the fsync function for a node's data directory and audit files. Only the simulator replaces it, before any
// node starts, to track which data would survive a power cut.
var Sync = (*os.File).Sync

// Write is the write function for audit files. Only the simulator replaces it, to make writes fail or hang.
var Write = (*os.File).Write

// ErrHeld reports that another process holds the lock.
var ErrHeld = errors.New("another process holds the lock")

// File identifies a file independently of its name, and holds its size.
type File struct {
	Device, Number uint64
	Size           int64
}

// Same reports whether f and other are the same file.
func (f File) Same(other File) bool { return f.Device == other.Device && f.Number == other.Number }

// MakeDirs creates a directory and any missing parents with mode 0700, and syncs them so that they survive a power cut.
func MakeDirs(path string) error {
	parent := filepath.Dir(path)
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) || parent == path {
		// Sync the parent even if the directory exists, because the process that created it may have died before
		// syncing. Ignore errors, because this process may not be allowed to read the parent.
		_ = SyncDir(parent)
		return os.MkdirAll(path, 0o700) // MkdirAll reports an error if path is not a directory.
	}
	if err := MakeDirs(parent); err != nil {
		return err
	}
	if err := os.MkdirAll(path, 0o700); err != nil {
		return err
	}
	if err := SyncDir(parent); !errors.Is(err, fs.ErrPermission) { // The parent may be writable, but not readable.
		return err
	}
	return nil
}

// SyncWithName syncs a file that another process may have created. Where the system tells the file's directory, it
// syncs that too.
func SyncWithName(f *os.File) error {
	if err := Sync(f); err != nil {
		return err
	}
	if path, err := os.Readlink("/proc/self/fd/" + strconv.Itoa(int(f.Fd()))); err == nil {
		_ = SyncDir(filepath.Dir(path)) // A folder that may be written but not read cannot be synced.
	}
	return nil
}

// ReplaceFile gives a file new content and mode 0600. After a crash, the file has all of its old or its new content.
func ReplaceFile(path string, content []byte) error {
	f, err := os.OpenFile(path+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err = errors.Join(err, Sync(f), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}
