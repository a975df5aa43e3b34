package outfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// wouldLose reports whether the target holds, or may hold, something else than the new content.
func (f *File) wouldLose(content io.ReaderAt) bool {
	info, err := os.Stat(f.target)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	if info.Size() != f.size {
		return info.Size() > 0
	}
	old, err := os.Open(f.target)
	if err != nil {
		return true
	}
	defer old.Close()
	x := make([]byte, 64<<10)
	y := make([]byte, len(x))
	defer clear(x)
	defer clear(y)
	for at := int64(0); at < f.size; at += int64(len(x)) {
		n := min(int64(len(x)), f.size-at)
		_, errX := old.ReadAt(x[:n], at)
		_, errY := content.ReadAt(y[:n], at)
		if errX != nil || errY != nil || !bytes.Equal(x[:n], y[:n]) {
			return true
		}
	}
	return false
}

// keepAs calls create with the first free name of the form FILE.~N~, as GNU cp has it, and returns that name.
func (f *File) keepAs(create func(name string) error) (string, error) {
	for n := 1; ; n++ {
		name := fmt.Sprintf("%s.~%d~", f.target, n)
		if _, err := os.Lstat(name); err == nil {
			continue
		}
		if err := create(name); !errors.Is(err, fs.ErrExist) {
			return name, err
		}
	}
}

func (f *File) keepByLink() (string, error) {
	return f.keepAs(func(name string) error {
		err := os.Link(f.target, name)
		if err != nil && !errors.Is(err, fs.ErrExist) { // Not every file system has links.
			return os.Rename(f.target, name)
		}
		return err
	})
}

// ErrCannotKeep means that nothing was written, because the file's content would have been lost.
var ErrCannotKeep = errors.New("the existing file cannot be backed up in its directory")

// keepByCopy refuses to copy to another file system, which could take plaintext from a RAM disk to a real one.
func (f *File) keepByCopy() (string, error) {
	if dir, err := os.Stat(filepath.Dir(f.target)); err != nil || !sameDevice(dir, f.old) {
		return "", errors.New("the directory is on another file system")
	}
	old, err := os.Open(f.target)
	if err != nil {
		return "", err
	}
	defer old.Close()
	return f.keepAs(func(name string) error {
		to, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		_, err = io.Copy(to, old)
		if err = errors.Join(err, to.Sync(), to.Close()); err != nil {
			_ = os.Remove(name) // The original is still whole.
		}
		return err
	})
}
