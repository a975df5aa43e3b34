package audit

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/internal/platform"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/audit/seekgzip"
)

const (
	underWay   = ".tmp" // ends the name of a file that is not whole yet
	shippedEnd = ".shipped"

	// After each block, for which it works a third of a millisecond, the compression rests. So it has a quarter of one processor at most,
	// holds up nobody for long, and is still faster on a busy machine than records come.
	rest = time.Millisecond
	// syncEvery is how many bytes are written between syncs: a larger one would hold up those of records.
	syncEvery = 1 << 20
)

var (
	errNoRoom  = errors.New("there is no room; removing old files may free some")
	errAnother = errors.New("it differs from the original file")
)

// compress makes compressed files of the rotated ones, from the oldest on. The newest one stays plain: who follows the records in the
// files may still be reading it, and a node of a release that reads plain files only finds there where the chain ends.
//
// Until the compressed file has its name, is on the disk, and says when it is read there what the plain one says, that stays. So a crash
// leaves one of them or both; of both the next sweep removes the plain one.
func (s *FileSink) compress() {
	all, err := s.rotatedFiles()
	if err == nil {
		err = s.clean()
	}
	var plain []old
	have := map[string]bool{}
	for _, f := range all {
		have[f.path] = true
		if f.ours && !f.zipped {
			plain = append(plain, f)
		}
	}
	for _, f := range plain[:max(0, len(plain)-1)] {
		to := f.path + chain.Compressed
		if have[to] && !s.compressed(to) {
			continue // somebody else compresses it
		}
		one := s.compressFile(f, to, have[to])
		if errors.Is(one, ErrClosed) || errors.Is(one, errNoRoom) {
			return
		}
		if one != nil && !errors.Is(one, fs.ErrNotExist) {
			err = errors.Join(err, fmt.Errorf("%s: %w", filepath.Base(f.path), one))
		}
	}
	if err != nil {
		s.report(&s.packing, "an old audit file cannot be compressed; it stays as it is", err)
		return
	}
	s.packing.Store(nil)
}

// clean removes what an end of the process left of a compression.
func (s *FileSink) clean() error {
	dir := filepath.Dir(s.path)
	entries, err := s.options.files.list(dir)
	for _, e := range entries {
		name, found := strings.CutSuffix(e.Name(), chain.Compressed+underWay)
		if _, ours, _ := chain.Rotated(s.path, name); found && ours {
			err = errors.Join(err, s.options.files.remove(filepath.Join(dir, e.Name())))
		}
	}
	return err
}

// compressFile puts the content of a file, compressed, at another path, unless it is there already, and removes the file.
func (s *FileSink) compressFile(f old, to string, there bool) error {
	plain, err := s.options.files.read(f.path)
	if err != nil {
		return err
	}
	defer plain.Close()
	if !there {
		if err := s.pack(plain, f.size, to+underWay); err != nil {
			if removed := s.options.files.remove(to + underWay); !errors.Is(removed, fs.ErrNotExist) {
				err = errors.Join(err, removed)
			}
			return err
		}
		if _, err := os.Lstat(to); err == nil { // by somebody else, meanwhile
			return s.options.files.remove(to + underWay)
		}
		if err := s.options.files.replace(to+underWay, to); err != nil {
			return err
		}
	} else if err := s.compare(plain, f.size, to); err != nil {
		return err
	}
	if err := s.options.files.syncDir(filepath.Dir(to)); err != nil {
		return err
	}
	s.packed[to] = true
	return s.options.files.remove(f.path)
}

// pack writes a compressed file, and reads it.
func (s *FileSink) pack(plain file, size int64, to string) error {
	out, err := s.options.files.open(to)
	if err != nil {
		return err
	}
	written := &synced{file: out}
	err = seekgzip.Write(written, io.NewSectionReader(plain, 0, size), size, s.pause)
	if err == nil {
		err = out.Sync()
	}
	if err = errors.Join(err, out.Close()); err != nil {
		return err
	}
	return s.compare(plain, size, to)
}

// synced is a file that is synced as it grows.
type synced struct {
	file
	dirty int
}

func (f *synced) Write(b []byte) (int, error) {
	n, err := f.file.Write(b)
	if f.dirty += n; err == nil && f.dirty >= syncEvery {
		f.dirty = 0
		err = f.Sync()
	}
	return n, err
}

// compare returns nil when the compressed file at a path has what the plain one has. It is read from the disk, not from memory, where
// the system knows how.
func (s *FileSink) compare(plain file, size int64, path string) error {
	f, err := s.options.files.read(path)
	if err != nil {
		return err
	}
	defer f.Close()
	leaveMemory(f)
	info, err := f.Stat()
	if err != nil {
		return err
	}
	text, err := seekgzip.New(f, info.Size())
	if err != nil {
		return err
	}
	if _, ours := text.Compressed(); !ours {
		return errAnother
	}
	if has, err := text.Size(); err != nil || has != size {
		return errors.Join(errAnother, err)
	}
	want, got := make([]byte, 128<<10), make([]byte, 128<<10)
	for at := int64(0); at < size; at += int64(len(want)) {
		n := min(size-at, int64(len(want)))
		if _, err := plain.ReadAt(want[:n], at); err != nil && err != io.EOF {
			return err
		}
		if _, err := text.ReadAt(got[:n], at); err != nil && err != io.EOF {
			return err
		}
		if !bytes.Equal(want[:n], got[:n]) {
			return errAnother
		}
		if err := s.pause(); err != nil {
			return err
		}
	}
	return nil
}

// leaveMemory has the system read a file, which was synced, from the disk the next time. It is no error when it does not.
func leaveMemory(f file) {
	if f, ok := f.(interface{ Fd() uintptr }); ok {
		platform.Forget(f.Fd())
	}
}

// pause stands between blocks of work. It rests, and ends the work when the sink is closed, or when room is wanted that the next sweep may
// make.
func (s *FileSink) pause() error {
	time.Sleep(rest)
	switch {
	case s.closing.Load():
		return ErrClosed
	case s.full.Load() && (s.options.Retain > 0 || s.options.RetainSize > 0):
		return errNoRoom
	}
	return nil
}

// compressed reports whether this node compressed the file at a path. What somebody else did is his, and stays.
func (s *FileSink) compressed(path string) bool {
	if s.packed[path] {
		return true
	}
	f, err := s.options.files.read(path)
	if err != nil {
		return false
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return false
	}
	text, err := seekgzip.New(f, info.Size())
	if err != nil {
		return false
	}
	_, ours := text.Compressed()
	if ours {
		s.packed[path] = true
	}
	return ours
}

// shippedMarks are the files of which one says that the receiver has the file at a path, by the name that this had or has.
func shippedMarks(path string) []string {
	marks := []string{path + shippedEnd}
	if plain, zipped := strings.CutSuffix(path, chain.Compressed); zipped {
		marks = append(marks, plain+shippedEnd)
	}
	return marks
}

func shipped(path string) bool {
	for _, mark := range shippedMarks(path) {
		if _, err := os.Lstat(mark); err == nil {
			return true
		}
	}
	return false
}
