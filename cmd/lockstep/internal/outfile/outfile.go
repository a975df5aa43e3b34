// Package outfile is how commands write a file that may exist already. The file changes only when the new content is
// whole, and it keeps its place: its owner, its permissions, and the link or the mount that leads to it.
package outfile

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/platform"
)

// File is content on its way into a file. Call Discard in any case; it does nothing after Commit.
type File struct {
	target string      // the name, with links followed
	old    fs.FileInfo // nil if there was no file
	mode   fs.FileMode
	size   int64

	// The content goes into a new file beside the target, which then takes the target's name.
	next      *os.File
	temporary string
	named     bool // whether next has the temporary name yet

	// Where that cannot be done, it waits in memory, and is then written into the target itself.
	inPlace *os.File
	held    []byte
}

// Create begins a file. A new one gets the mode. One that exists keeps its own, unless that opens to everybody what
// the mode keeps private.
func Create(name string, mode fs.FileMode) (*File, error) {
	old, err := os.Stat(name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if old != nil && !old.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", name)
	}
	f := &File{old: old, mode: mode}
	if f.target, err = follow(name); err != nil {
		return nil, err
	}
	inherits := old != nil && !isPlanted(f.target)
	if inherits {
		f.mode = inheritedMode(old, mode)
	}
	if !isMountPoint(f.target) {
		if err = f.createNext(inherits); err == nil {
			return f, nil
		}
		f.Discard()
		if !inherits || !errors.Is(err, fs.ErrPermission) {
			return nil, f.ofTarget(err)
		}
	}
	if f.inPlace, err = os.OpenFile(f.target, os.O_WRONLY, 0); err != nil {
		return nil, err
	}
	return f, nil
}

// inheritedMode closes a file to everybody else if the mode does. A group that the file was given keeps its rights.
func inheritedMode(old fs.FileInfo, mode fs.FileMode) fs.FileMode {
	switch _, group := ownerOf(old); {
	case old.Mode()&0o007&^mode == 0:
		return old.Mode().Perm()
	case group != os.Getegid():
		return old.Mode()&0o770 | mode&0o007
	}
	return mode
}

// Remove removes the file that a name leads to, and leaves a link in its place.
func Remove(name string) error {
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() {
		return err
	}
	target, err := follow(name)
	if err != nil {
		return err
	}
	return os.Remove(target)
}

// follow returns the file that a name leads to. Unlike filepath.EvalSymlinks, it also follows a link to a file that
// does not exist yet, as on a RAM disk after a reboot.
func follow(name string) (string, error) {
	for range 40 {
		dir, base := filepath.Split(name)
		dir, err := filepath.EvalSymlinks(dir + ".")
		if e, ok := errors.AsType[*fs.PathError](err); ok {
			err = e.Err
		}
		if err != nil {
			return "", &fs.PathError{Op: "write", Path: name, Err: err}
		}
		to, err := os.Readlink(filepath.Join(dir, base))
		if err != nil {
			return filepath.Join(dir, base), nil
		}
		if isPlanted(filepath.Join(dir, base)) {
			return "", fmt.Errorf("%s is another user's link in a shared directory: write to another file", name)
		}
		if name = to; !filepath.IsAbs(to) {
			name = dir + string(filepath.Separator) + to // Join would drop a ".." together with a link before it.
		}
	}
	return "", fmt.Errorf("%s is in a symbolic link loop", name)
}

// isPlanted reports whether another user has made a file or link in a folder such as /tmp, perhaps to be given what is
// written there.
func isPlanted(name string) bool {
	info, infoErr := os.Lstat(name)
	dir, dirErr := os.Stat(filepath.Dir(name))
	if infoErr != nil || dirErr != nil {
		return true
	}
	user, _ := ownerOf(info)
	dirUser, _ := ownerOf(dir)
	return dir.Mode()&fs.ModeSticky != 0 && dir.Mode()&0o002 != 0 && user != os.Geteuid() && user != dirUser
}

// createNext creates the new file. Where the system allows it, that has no name at all, so that not even a killed
// process leaves plaintext behind.
func (f *File) createNext(inherits bool) (err error) {
	dir := filepath.Dir(f.target)
	f.temporary = filepath.Join(dir, ".lockstep-"+rand.Text())
	if f.next, err = createUnnamed(dir); err != nil {
		f.named = true
		if f.next, err = os.OpenFile(f.temporary, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600); err != nil {
			return err
		}
	}
	if inherits {
		if err := copyAttributes(f.next, f.target); err != nil {
			return err
		}
		if user, group := ownerOf(f.old); user >= 0 {
			if err := f.next.Chown(user, group); err != nil {
				return fs.ErrPermission // An id from outside a container fails in another way.
			}
		}
	}
	_ = f.next.Chmod(f.mode) // On a file system without modes, the file stays as private as it was made.
	return nil
}

// ofTarget puts the target's name into an error about the temporary file.
func (f *File) ofTarget(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return &fs.PathError{Op: "write", Path: f.target, Err: e.Err}
	}
	return err
}

// Write implements io.Writer.
func (f *File) Write(b []byte) (int, error) {
	f.size += int64(len(b))
	if f.inPlace != nil {
		return f.hold(b)
	}
	n, err := f.next.Write(b)
	return n, f.ofTarget(err)
}

// Sync does the slow part of Commit, for a caller that can still be interrupted.
func (f *File) Sync() error {
	if f.inPlace != nil {
		return nil
	}
	return f.ofTarget(f.next.Sync())
}

// Commit puts the content in place, durably. With keep, other content that was there stays under the returned name.
func (f *File) Commit(keep bool) (kept string, err error) {
	if f.inPlace != nil {
		return f.commitInPlace(keep)
	}
	if err := f.Sync(); err != nil {
		return "", err
	}
	keep = keep && f.wouldLose(f.next)
	if !f.named {
		if err := giveName(f.next, f.temporary); err != nil {
			return "", f.ofTarget(err)
		}
	}
	if err := f.next.Close(); err != nil {
		return "", f.ofTarget(err)
	}
	if keep {
		if kept, err = f.keepByLink(); err != nil {
			return "", err
		}
	}
	if err := os.Rename(f.temporary, f.target); err != nil {
		return kept, err
	}
	_ = platform.SyncDir(filepath.Dir(f.target)) // A folder that may be written but not read cannot be synced.
	return kept, nil
}

// Discard drops content that was not committed.
func (f *File) Discard() {
	_ = f.next.Close()
	_ = f.inPlace.Close()
	_ = os.Remove(f.temporary)
}

// Replace writes a whole file, and gives up what it held.
func Replace(name string, content []byte, mode fs.FileMode) error {
	_, err := write(name, content, mode, false)
	return err
}

// Write is like Replace, but keeps other content under the returned name.
func Write(name string, content []byte, mode fs.FileMode) (kept string, err error) {
	return write(name, content, mode, true)
}

func write(name string, content []byte, mode fs.FileMode, keep bool) (string, error) {
	stream, err := OpenStream(name)
	if err != nil {
		return "", err
	}
	if stream != nil {
		_, err := stream.Write(content)
		return "", errors.Join(err, stream.Close())
	}
	f, err := Create(name, mode)
	if err != nil {
		return "", err
	}
	defer f.Discard()
	if _, err := f.Write(content); err != nil {
		return "", err
	}
	return f.Commit(keep)
}

// OpenStream opens a pipe, a device or a descriptor of this process. For any other name it returns nil.
func OpenStream(name string) (*os.File, error) {
	info, err := os.Stat(name)
	descriptor := strings.HasPrefix(name, "/dev/fd/") || name == "/dev/stdout" || name == "/dev/stderr"
	if err != nil || info.Mode().IsRegular() && !descriptor {
		return nil, nil
	}
	return os.OpenFile(name, os.O_WRONLY|os.O_APPEND, 0)
}
