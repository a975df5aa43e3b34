package store

import (
	"bufio"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/platform"
)

// Directory is a place on a file system. It is never made: where it is missing, a disk may not be mounted.
type Directory struct {
	Path  string
	Spare uint64 // bytes of the disk that stay free: others may need them to live
}

const (
	part    = ".part-" // in the names of files that are being written, which begin with a dot
	between = 16 << 20 // bytes that are written between two looks at the free space
)

// ErrNoSpace is why a file is given up before the disk is full.
var ErrNoSpace = errors.New("no space is left on the disk except the reserve")

// Put implements Place.
func (d Directory) Put(ctx context.Context, name string, write func(io.Writer) error, check func(io.ReaderAt, int64) error) error {
	file := filepath.Join(d.Path, name)
	if _, err := os.Lstat(file); err == nil {
		return &fs.PathError{Op: "save", Path: file, Err: fs.ErrExist}
	}
	f, err := os.CreateTemp(d.Path, "."+name+part+"*") // mode 0600
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) // once it is linked there is another name
	buffered := bufio.NewWriterSize(&careful{ctx: ctx, file: f, Directory: d}, 1<<20)
	err = write(buffered)
	if err == nil {
		err = errors.Join(buffered.Flush(), platform.Sync(f))
	}
	platform.Forget(f.Fd()) // so that it is read from the disk
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := d.check(filepath.Base(f.Name()), check); err != nil {
		return err
	}
	err = os.Link(f.Name(), file) // which replaces nothing, whoever came first
	if err != nil && !errors.Is(err, fs.ErrExist) {
		err = os.Rename(f.Name(), file) // file systems of memory sticks have no links
	}
	if err != nil {
		return err
	}
	return platform.SyncDir(d.Path)
}

func (d Directory) check(name string, check func(io.ReaderAt, int64) error) error {
	c, err := d.Open(context.Background(), name)
	if err != nil {
		return err
	}
	return errors.Join(check(c, c.Size()), c.Close())
}

// careful writes to a file until ctx ends or the disk has no more than its spare bytes.
type careful struct {
	Directory
	ctx  context.Context
	file *os.File
	room int // for so many bytes, when it last looked
}

func (c *careful) Write(p []byte) (int, error) {
	if err := c.ctx.Err(); err != nil {
		return 0, err
	}
	if c.Spare > 0 && c.room < len(p) {
		free, _, err := platform.Space(c.Path)
		if err != nil {
			return 0, err
		}
		c.room = between + len(p)
		if free < c.Spare+uint64(c.room) {
			return 0, ErrNoSpace
		}
	}
	c.room -= len(p)
	return c.file.Write(p)
}

// List implements Place.
func (d Directory) List(context.Context) (all []File, err error) {
	entries, err := os.ReadDir(d.Path)
	for _, e := range entries {
		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) { // it was removed meanwhile
			continue
		}
		if err != nil {
			return nil, err
		}
		if info.Mode().IsRegular() {
			all = append(all, File{e.Name(), info.Size()})
		}
	}
	return all, err
}

type content struct {
	*os.File
	size int64
}

func (c content) Size() int64 { return c.size }

// Open implements Place.
func (d Directory) Open(_ context.Context, name string) (Content, error) {
	f, err := os.Open(filepath.Join(d.Path, name))
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return content{f, info.Size()}, nil
}

// Remove implements Place.
func (d Directory) Remove(_ context.Context, name string) error {
	return os.Remove(filepath.Join(d.Path, name))
}

// Purge implements Place.
func (d Directory) Purge(ctx context.Context, name string) error { return d.Remove(ctx, name) }

// Hidden implements Place.
func (Directory) Hidden(context.Context) ([]string, error) { return nil, nil }

// Sweep implements Place.
func (d Directory) Sweep(ctx context.Context, mine func(string) bool) error {
	all, err := d.List(ctx)
	for _, f := range all {
		name, _, unfinished := strings.Cut(strings.TrimPrefix(f.Name, "."), part)
		if unfinished && f.Name[0] == '.' && mine(name) {
			err = errors.Join(err, d.Remove(ctx, f.Name))
		}
	}
	return err
}
