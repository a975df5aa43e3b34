package chaos

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// Files is the content of a directory tree, by relative path.
type Files map[string][]byte

// ReadFiles reads a tree. One that does not exist is empty.
func ReadFiles(dir string) (Files, error) {
	all := Files{}
	return all, eachFile(dir, func(name string) error {
		content, err := os.ReadFile(filepath.Join(dir, name))
		if err == nil {
			all[name] = content
		}
		return err
	})
}

// Put makes these the files of a tree. Those that are there already keep their inodes, as when a disk is set back.
func (f Files) Put(dir string) error {
	err := eachFile(dir, func(name string) error {
		if _, stays := f[name]; stays {
			return nil
		}
		return os.Remove(filepath.Join(dir, name))
	})
	for name, content := range f {
		path := filepath.Join(dir, name)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600))
	}
	return err
}

// eachFile visits the files of a tree, and passes over those that vanish meanwhile.
func eachFile(dir string, visit func(name string) error) error {
	return fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			err = visit(name)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}
