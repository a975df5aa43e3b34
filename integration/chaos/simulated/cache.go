package simulated

import (
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/lockstep-kms/lockstep/integration/chaos"
)

// cache knows how much of a machine's files would survive a power cut, by what POSIX promises and no more: the content of a file needs
// its fsync, and its name needs that of its directory. Files other than the log only grow, so a length says what is safe.
type cache struct {
	root     string
	names    map[string]*os.File // as of the last fsync of their directories; open, so that those that were replaced can be read
	synced   []fs.FileInfo       // of files at their last fsync
	staleLog []byte              // the log as it was opened, if it is not synced
}

// newCache takes all that is there for safe.
func newCache(root string) cache {
	c := cache{root: root, names: map[string]*os.File{}}
	must(os.MkdirAll(root, 0o700))
	must(filepath.WalkDir(root, func(name string, _ fs.DirEntry, _ error) error {
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		c.sync(f)
		return f.Close()
	}))
	return c
}

func (c *cache) sync(f *os.File) {
	info, err := f.Stat()
	if err != nil {
		return // closed
	}
	if !info.IsDir() {
		c.synced = append(slices.DeleteFunc(c.synced, func(old fs.FileInfo) bool { return os.SameFile(old, info) }), info)
		return
	}
	dir, err := filepath.Rel(c.root, f.Name())
	must(err)
	for name, file := range c.names {
		if path.Dir(name) == dir {
			file.Close()
			delete(c.names, name)
		}
	}
	entries, err := os.ReadDir(f.Name())
	must(err)
	for _, e := range entries {
		if file, err := os.Open(filepath.Join(f.Name(), e.Name())); err == nil {
			c.names[path.Join(dir, e.Name())] = file
		}
	}
}

// lose takes from the files of this moment some or all of what was not synced.
func (c *cache) lose(files chaos.Files, rng *rand.Rand) {
	infos := map[string]fs.FileInfo{}
	if rng.IntN(2) == 0 {
		for name := range files {
			infos[name], _ = os.Stat(filepath.Join(c.root, name))
		}
	} else {
		clear(files)
		for name, f := range c.names {
			if info, err := f.Stat(); err == nil && !info.IsDir() && c.reachable(name) {
				infos[name] = info
				files[name], err = io.ReadAll(io.NewSectionReader(f, 0, info.Size()))
				must(err)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		content, safe := files[name], 0
		if i := slices.IndexFunc(c.synced, func(info fs.FileInfo) bool { return os.SameFile(info, infos[name]) }); i >= 0 {
			safe = min(int(c.synced[i].Size()), len(content))
		}
		if name != logFile {
			files[name] = content[:safe+rng.IntN(2)*rng.IntN(len(content)-safe+1)]
		} else if c.staleLog != nil {
			files[name] = c.staleLog
		}
	}
}

func (c *cache) reachable(name string) bool {
	return name == "." || c.names[name] != nil && c.reachable(path.Dir(name))
}

func (c *cache) close() {
	for _, f := range c.names {
		f.Close()
	}
}
