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
	"strings"

	"github.com/lockstep-kms/lockstep/integration/chaos"
)

// cache tracks how much of a machine's files would survive a power cut. It assumes only what POSIX guarantees: a file's
// content needs an fsync of the file, and its name needs an fsync of its directory. All files except the Raft log and
// the audit state are only appended to, so a length describes their durable part.
type cache struct {
	root string
	// names holds the directory entries as of each directory's last fsync. The files are kept open, so that replaced
	// files can still be read.
	names      map[string]*os.File
	synced     []fs.FileInfo // each file's info at its last fsync
	staleLog   []byte        // the Raft log as it was when opened; nil unless bbolt runs with NoSync
	auditState []byte        // auditStateFile at its last fsync
}

// newCache returns a cache that treats all existing files as durable.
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
		return // The file is closed.
	}
	if f.Name() == filepath.Join(c.root, auditStateFile) {
		c.auditState = readAuditState(c.root)
	}
	if !info.IsDir() {
		c.synced = append(slices.DeleteFunc(c.synced, func(old fs.FileInfo) bool { return os.SameFile(old, info) }), info)
		return
	}
	dir, err := filepath.Rel(c.root, f.Name())
	must(err)
	c.followRenames(dir)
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

// followRenames lets a directory that was moved into dir keep its durable entries.
func (c *cache) followRenames(dir string) {
	entries, err := os.ReadDir(filepath.Join(c.root, dir))
	must(err)
	for _, e := range entries {
		to := path.Join(dir, e.Name())
		info, err := e.Info()
		if err != nil || !e.IsDir() || c.names[to] != nil {
			continue
		}
		for from, f := range maps.Clone(c.names) {
			if was, err := f.Stat(); err == nil && os.SameFile(was, info) {
				c.move(from, to)
			}
		}
	}
}

func (c *cache) move(from, to string) {
	for name, f := range maps.Clone(c.names) {
		if rest, below := strings.CutPrefix(name, from+"/"); below {
			delete(c.names, name)
			c.names[path.Join(to, rest)] = f
		}
	}
}

// dropUnsynced simulates a power cut. It is given a copy of the machine's current files, and removes some or all
// unsynced data from that copy.
func (c *cache) dropUnsynced(files chaos.Files, rng *rand.Rand) {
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
		if name == auditStateFile {
			files[name] = [][]byte{c.auditState, content}[rng.IntN(2)]
		} else if path.Base(name) != path.Base(logFile) {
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
