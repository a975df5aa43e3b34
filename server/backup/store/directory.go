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

// Directory is a Store on a file system. The directory is never created, because a missing directory may mean that a
// disk is not mounted.
type Directory struct {
	Path         string
	MinFreeBytes uint64 // bytes to leave free on the disk, which other files may need
}

const (
	partialMarker      = ".part-" // marks the names of files that are being written, which also begin with a dot
	spaceCheckInterval = 16 << 20 // bytes written between two checks of the free space
)

// ErrNoSpace means that a file was abandoned to keep the disk from filling up.
var ErrNoSpace = errors.New("no space is left on the disk, apart from the space reserved for other files")

// Put implements Store.
func (d Directory) Put(ctx context.Context, name string, write func(io.Writer) error, check func(io.ReaderAt, int64) error) error {
	file := filepath.Join(d.Path, name)
	if _, err := os.Lstat(file); err == nil {
		return &fs.PathError{Op: "save", Path: file, Err: fs.ErrExist}
	}
	f, err := os.CreateTemp(d.Path, "."+name+partialMarker+"*") // CreateTemp uses mode 0600.
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		failed.Op, failed.Path = "save", file // The temporary name means nothing to the user.
	}
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) // After the link, the file remains under its final name.
	buffered := bufio.NewWriterSize(&spaceCheckingWriter{ctx: ctx, file: f, Directory: d}, 1<<20)
	err = write(buffered)
	if err == nil {
		err = errors.Join(buffered.Flush(), platform.Sync(f))
	}
	platform.DropCache(f.Fd()) // Drop the cached pages, so that check reads from the disk.
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := d.check(filepath.Base(f.Name()), check); err != nil {
		return err
	}
	err = os.Link(f.Name(), file) // Unlike Rename, Link never replaces an existing file.
	if err != nil && !errors.Is(err, fs.ErrExist) {
		err = os.Rename(f.Name(), file) // Some file systems, such as those on USB sticks, have no hard links.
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

// spaceCheckingWriter writes to a file until ctx ends or the free space drops to MinFreeBytes.
type spaceCheckingWriter struct {
	Directory
	ctx       context.Context
	file      *os.File
	allowance int // bytes that may be written before the next check
}

func (c *spaceCheckingWriter) Write(p []byte) (int, error) {
	if err := c.ctx.Err(); err != nil {
		return 0, err
	}
	if c.MinFreeBytes > 0 && c.allowance < len(p) {
		free, _, err := platform.Space(c.Path)
		if err != nil {
			return 0, err
		}
		c.allowance = spaceCheckInterval + len(p)
		if free < c.MinFreeBytes+uint64(c.allowance) {
			return 0, ErrNoSpace
		}
	}
	c.allowance -= len(p)
	return c.file.Write(p)
}

// List implements Store.
func (d Directory) List(context.Context) (all []File, err error) {
	entries, err := os.ReadDir(d.Path)
	for _, e := range entries {
		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) { // The file was removed in the meantime.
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

type fileContent struct {
	*os.File
	size int64
}

func (c fileContent) Size() int64 { return c.size }

// Open implements Store.
func (d Directory) Open(_ context.Context, name string) (Content, error) {
	f, err := os.Open(filepath.Join(d.Path, name))
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return fileContent{f, info.Size()}, nil
}

// Remove implements Store.
func (d Directory) Remove(_ context.Context, name string) error {
	return os.Remove(filepath.Join(d.Path, name))
}

// Purge implements Store.
func (d Directory) Purge(ctx context.Context, name string) error { return d.Remove(ctx, name) }

// Hidden implements Store.
func (Directory) Hidden(context.Context) ([]string, error) { return nil, nil }

// Sweep implements Store.
func (d Directory) Sweep(ctx context.Context, mine func(string) bool) error {
	all, err := d.List(ctx)
	for _, f := range all {
		name, _, unfinished := strings.Cut(strings.TrimPrefix(f.Name, "."), partialMarker)
		if unfinished && f.Name[0] == '.' && mine(name) {
			err = errors.Join(err, d.Remove(ctx, f.Name))
		}
	}
	return err
}
