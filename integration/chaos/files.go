package chaos

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// Files is the content of a directory tree, by relative path.
type Files map[string][]byte

// ReadFiles reads a directory tree. A directory that does not exist counts as empty.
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

// Put replaces the contents of dir with these files. Existing files keep their inodes, as they would if the disk were
// rolled back.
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

// eachFile visits the files of a tree, skipping files that vanish during the walk.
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
