package outfile

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// This file writes into a file that no other can replace: one that is mounted, lies in a folder that may not be
// written, or has an owner whom this process may not give a file.

const maxHeld = 256 << 20

func (f *File) hold(b []byte) (int, error) {
	if f.size > maxHeld {
		return 0, fmt.Errorf("%s cannot be replaced, and overwriting it in place is limited to %d MiB: write "+
			"to a new file",
			f.target, maxHeld>>20)
	}
	before := f.held
	if f.held = append(before, b...); cap(f.held) != cap(before) {
		clear(before)
	}
	return len(b), nil
}

func (f *File) commitInPlace(keep bool) (kept string, err error) {
	defer clear(f.held)
	if keep && f.wouldLose(bytes.NewReader(f.held)) {
		if kept, err = f.keepByCopy(); err != nil {
			return "", fmt.Errorf("%w (%w)", ErrCannotKeep, err)
		}
	}
	info, err := f.inPlace.Stat()
	if err != nil {
		return kept, err
	}
	if err := f.inPlace.Chmod(f.mode); err != nil && info.Mode().Perm()&^f.mode&0o004 != 0 {
		return kept, fmt.Errorf("the file is world-readable, and its permissions cannot be changed: %w", err)
	}
	// The part that makes the file longer comes first, so that a full disk leaves the old content whole.
	end := min(info.Size(), f.size)
	if _, err := f.inPlace.WriteAt(f.held[end:], end); err != nil {
		return kept, errors.Join(err, f.inPlace.Truncate(info.Size()))
	}
	if _, err := f.inPlace.WriteAt(f.held[:end], 0); err != nil {
		return kept, err
	}
	return kept, errors.Join(f.inPlace.Truncate(f.size), f.inPlace.Sync(), f.inPlace.Close())
}

// Overwrite is like Replace, but keeps the file's inode, so that a container which has mounted the file sees the new
// content. A crash can leave a mixture of both contents, so save the old one first. A file with hard links is
// replaced, because its other names, such as those of a copy made with cp -l, must keep their content.
func Overwrite(name string, content []byte, mode fs.FileMode) error {
	target, err := follow(name)
	old, statErr := os.Stat(target)
	if err != nil || statErr != nil || !old.Mode().IsRegular() || isPlanted(target) || hasHardLinks(old) {
		return Replace(name, content, mode)
	}
	f := &File{target: target, old: old, mode: inheritedMode(old, mode)}
	defer f.Discard()
	f.inPlace, err = os.OpenFile(target, os.O_WRONLY, 0)
	// Replace lets the owner write a read-only file, so this does too.
	if errors.Is(err, fs.ErrPermission) && os.Chmod(target, old.Mode()|0o200) == nil {
		f.inPlace, err = os.OpenFile(target, os.O_WRONLY, 0)
		err = errors.Join(err, os.Chmod(target, old.Mode()))
	}
	if err != nil {
		return Replace(name, content, mode)
	}
	if _, err = f.Write(content); err == nil {
		_, err = f.Commit(false)
	}
	return err
}
