// Package platform is what operating systems do differently: memory that is locked and not dumped, a clock that runs through
// suspension, file locks and identities, signals between a process and its children. There is one file for each system.
//
// It promises the same functions everywhere, and that a protection which a system does not have is left out in silence here and named in
// docs/design/security.md. The invariant that matters most: LockFile never lets two processes have one file.
package platform

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// Sync is fsync for a node's data directory and audit files. Only the simulator replaces it, before any node starts, to learn what a power
// cut would leave.
var Sync = (*os.File).Sync

// ErrHeld says that another process has the lock.
var ErrHeld = errors.New("another process holds the lock")

// File is which file it is, whatever its name, and how long.
type File struct {
	Device, Number uint64
	Size           int64
}

// Same reports whether both are one file.
func (f File) Same(other File) bool { return f.Device == other.Device && f.Number == other.Number }

// MakeDirs makes a directory and those above it that are missing, with mode 0700, so that they survive a power cut.
func MakeDirs(path string) error {
	parent := filepath.Dir(path)
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) || parent == path {
		_ = SyncDir(parent)             // who made it may have died first; the parent need not be ours to read
		return os.MkdirAll(path, 0o700) // says what is wrong, if it is no directory
	}
	if err := MakeDirs(parent); err != nil {
		return err
	}
	if err := os.MkdirAll(path, 0o700); err != nil {
		return err
	}
	return SyncDir(parent)
}
