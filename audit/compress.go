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
	tempSuffix    = ".tmp" // suffix of a file that is still being written
	shippedSuffix = ".shipped"

	// compressPause is how long compression sleeps after each block. A block takes about a third of a millisecond, so
	// compression uses at most a quarter of one CPU and never delays other work for long. That is still faster than a
	// busy node writes new records.
	compressPause = time.Millisecond
	// bytesPerSync is the number of compressed bytes written between two fsync calls. Syncing more data at once would
	// delay the fsync calls for new audit records.
	bytesPerSync = 1 << 20
)

var (
	errNoRoom         = errors.New("there is not enough disk space; removing old files may free some")
	errContentDiffers = errors.New("the compressed copy differs from the original file")
)

// compress compresses the rotated files, oldest first. The newest rotated file stays uncompressed for two reasons. A
// program that tails the files may still be reading it. And a release without support for compression looks in that
// file for the last record of the hash chain.
//
// An uncompressed file is removed only after its compressed copy has its final name, is on disk, and has been read back
// and compared. A crash therefore leaves one file or both. If both remain, the next call removes the uncompressed file.
func (s *FileSink) compress() {
	all, err := s.ownRotatedFiles()
	if err == nil {
		err = s.removeTempFiles()
	}
	var plain []rotatedFile
	have := map[string]bool{}
	for _, f := range all {
		have[f.path] = true
		if f.rotatedByUs && !f.zipped {
			plain = append(plain, f)
		}
	}
	for _, f := range plain[:max(0, len(plain)-1)] {
		to := f.path + chain.Compressed
		if have[to] && !s.compressedByUs(to) {
			continue // Another program is compressing this file.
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
		s.reportFileError(&s.compressErr, "an old audit file cannot be compressed; it stays as it is", err)
		return
	}
	s.compressErr.Store(nil)
}

// removeTempFiles removes the temporary files of a compression that was interrupted by a process exit.
func (s *FileSink) removeTempFiles() error {
	dir := filepath.Dir(s.path)
	entries, err := s.options.files.list(dir)
	for _, e := range entries {
		name, found := strings.CutSuffix(e.Name(), chain.Compressed+tempSuffix)
		if _, ours, _ := chain.Rotated(s.path, name); found && ours {
			err = errors.Join(err, s.options.files.remove(filepath.Join(dir, e.Name())))
		}
	}
	return err
}

// compressFile writes a compressed copy of f to the given path, and then removes f. If the parameter exists is true,
// the copy is already there and is only compared with f.
func (s *FileSink) compressFile(f rotatedFile, to string, exists bool) error {
	plain, err := s.options.files.read(f.path)
	if err != nil {
		return err
	}
	defer plain.Close()
	if !exists {
		if err := s.writeCompressed(plain, f.size, to+tempSuffix); err != nil {
			if removed := s.options.files.remove(to + tempSuffix); !errors.Is(removed, fs.ErrNotExist) {
				err = errors.Join(err, removed)
			}
			return err
		}
		if _, err := os.Lstat(to); err == nil { // Another program created the file in the meantime.
			return s.options.files.remove(to + tempSuffix)
		}
		if err := s.options.files.replace(to+tempSuffix, to); err != nil {
			return err
		}
	} else if err := s.compare(plain, f.size, to); err != nil {
		return err
	}
	if err := s.options.files.syncDir(filepath.Dir(to)); err != nil {
		return err
	}
	s.compressedPaths[to] = true
	return s.options.files.remove(f.path)
}

// writeCompressed writes a compressed file and verifies it by reading it back.
func (s *FileSink) writeCompressed(plain file, size int64, to string) error {
	out, err := s.options.files.open(to)
	if err != nil {
		return err
	}
	written := &syncingFile{file: out}
	err = seekgzip.Write(written, io.NewSectionReader(plain, 0, size), size, s.pause)
	if err == nil {
		err = out.Sync()
	}
	if err = errors.Join(err, out.Close()); err != nil {
		return err
	}
	return s.compare(plain, size, to)
}

// syncingFile is a file that is synced periodically as it grows.
type syncingFile struct {
	file
	unsyncedBytes int
}

func (f *syncingFile) Write(b []byte) (int, error) {
	n, err := f.file.Write(b)
	if f.unsyncedBytes += n; err == nil && f.unsyncedBytes >= bytesPerSync {
		f.unsyncedBytes = 0
		err = f.Sync()
	}
	return n, err
}

// compare returns nil if the compressed file at path has the same content as the plain file. Where the operating system
// allows it, the compressed file is read from disk rather than from the page cache.
func (s *FileSink) compare(plain file, size int64, path string) error {
	f, err := s.options.files.read(path)
	if err != nil {
		return err
	}
	defer f.Close()
	dropPageCache(f)
	info, err := f.Stat()
	if err != nil {
		return err
	}
	text, err := seekgzip.New(f, info.Size())
	if err != nil {
		return err
	}
	if _, ours := text.Compressed(); !ours {
		return errContentDiffers
	}
	if has, err := text.Size(); err != nil || has != size {
		return errors.Join(errContentDiffers, err)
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
			return errContentDiffers
		}
		if err := s.pause(); err != nil {
			return err
		}
	}
	return nil
}

// dropPageCache asks the operating system to evict a synced file from the page cache. It is best effort.
func dropPageCache(f file) {
	if f, ok := f.(interface{ Fd() uintptr }); ok {
		platform.DropCache(f.Fd())
	}
}

// pause sleeps between two blocks of compression. It returns an error, which aborts the compression, if the sink is
// closing. A full disk aborts it too if a retention limit is set, so that old files can be removed.
func (s *FileSink) pause() error {
	time.Sleep(compressPause)
	switch {
	case s.closing.Load():
		return ErrClosed
	case s.diskFull.Load() && (s.options.Retain > 0 || s.options.RetainSize > 0):
		return errNoRoom
	}
	return nil
}

// compressedByUs reports whether this node compressed the file at path. Files that another program compressed are left
// alone.
func (s *FileSink) compressedByUs(path string) bool {
	if s.compressedPaths[path] {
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
		s.compressedPaths[path] = true
	}
	return ours
}

// shippedMarks returns the possible names of the marker file for the audit file at path. A marker file shows that the
// audit file has been sent to a remote receiver. Its name is based on the audit file's current name, or on the name
// before compression.
func shippedMarks(path string) []string {
	marks := []string{path + shippedSuffix}
	if plain, zipped := strings.CutSuffix(path, chain.Compressed); zipped {
		marks = append(marks, plain+shippedSuffix)
	}
	return marks
}

func isShipped(path string) bool {
	for _, mark := range shippedMarks(path) {
		if _, err := os.Lstat(mark); err == nil {
			return true
		}
	}
	return false
}
