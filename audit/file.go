package audit

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/internal/platform"
)

// FileOptions configures OpenFile. The zero value means no fsync after writes, and no rotation.
type FileOptions struct {
	Fsync      bool          // Write returns after fsync, so records survive a power loss
	MaxSize    int64         // size in bytes at which the file is rotated; 0: never
	MaxAge     time.Duration // start a new file for each UTC-aligned period of this length; 0: never
	Retain     time.Duration // rotated files older than this are removed; 0: never
	RetainSize int64         // limit on the total size of the files; the oldest are removed; 0: no limit
	Compress   bool          // compress all rotated files except the newest
	Node       string        // if not empty, the sink locks its file, and leaves the files of other nodes alone
	Now        func() time.Time
	Logger     *slog.Logger

	files fileSystem // for tests; default osFiles
}

// pathCheckInterval is how long a busy sink may keep writing to a file that has been moved or deleted.
const pathCheckInterval = time.Millisecond

// file is the subset of *os.File that a FileSink uses.
type file interface {
	io.Writer
	io.ReaderAt
	io.Closer
	Sync() error
	Stat() (os.FileInfo, error)
}

// FileSink is a Sink that appends to a file, with one write per batch.
//
// After an error, the file is reopened for the next batch, so the sink recovers by itself. If a failed write left an
// incomplete (torn) line, the next write first ends that line with a newline. If a regular file has been moved, deleted
// or replaced, the sink switches to the file that is now at the path. Rotating, compressing and removing old files
// never makes a record fail, and rarely delays a record for longer than a rename takes.
type FileSink struct {
	path        string      // immutable
	options     FileOptions // immutable, with defaults filled in
	chainEnd    Found       // immutable after OpenFile
	started     bool        // immutable after OpenFile, which sets it last
	insteadOf   string      // immutable after OpenOwnFile: the configured path, if that is another node's
	special     bool        // immutable: the path was a pipe or a device at startup
	recordEvent announce

	out           file          // owned by Write; nil if the file must be opened
	regular       bool          // owned by Write: out is a regular file
	inode         platform.File // owned by Write: identity of out, if it is a regular file
	torn          bool          // owned by Write: out ends in a line without its newline
	dirty         bool          // owned by Write: out has accepted records without syncing them
	pathCheckedAt time.Time     // owned by Write: when the path was last checked
	nextSweepAt   time.Time     // owned by Write
	lastSweepAt   time.Time     // owned by Write: when the last sweep (removal of old files) began
	sweeps        sync.WaitGroup

	compressedPaths map[string]bool // owned by the sweep goroutine: files that this node compressed
	foreignPaths    map[string]bool // owned by the sweep goroutine: whether a file is another node's

	reopen          atomic.Bool
	size            atomic.Int64 // size of a regular file after the last write
	periodEnd       atomic.Int64 // when the file is due for rotation by MaxAge, in Unix ns; 0: never
	rotateNotBefore atomic.Int64 // do not rotate before this time, in Unix ns
	sweeping        atomic.Bool
	closing         atomic.Bool
	diskFull        atomic.Bool           // the last write failed because the disk was full
	newName         atomic.Bool           // the directory has not been synced since a file was opened
	lastOpened      atomic.Pointer[file]  // the latest regular file in out, for Sync
	rotateErr       atomic.Pointer[error] // error of the last rotation, or nil
	removeErr       atomic.Pointer[error] // why the last sweep could not remove a file, or nil
	compressErr     atomic.Pointer[error] // error of the last compression, or nil
	syncErr         atomic.Pointer[error] // last failed fsync, after which written records may be lost; or nil

	syncMu sync.Mutex // serializes calls of syncWritten

	mu       sync.Mutex
	unsynced []file // guarded by mu: previous files that may still have unsynced data
}

// OpenFile opens path for appending, and creates it with mode 0600 if it does not exist. If an existing regular file is
// accessible to other users, OpenFile changes its mode to 0600. It fails instead if another user owns that file.
// OpenFile tolerates a disk that is unwritable right now; the sink's writes then fail until the disk recovers. OpenFile
// does fail if it cannot read the last record, from which the hash chain must continue.
func OpenFile(path string, o FileOptions) (*FileSink, error) {
	if o.files == nil {
		o.files = osFiles{}
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Node != "" { // Check before locking, which could make a write of the owner fail.
		if err := CheckOwner(path, o.Node); err != nil {
			return nil, err
		}
	}
	s := &FileSink{path: path, options: o, special: IsSpecialFile(path), compressedPaths: map[string]bool{}}
	err := s.open()
	if err != nil && !platform.DiskTrouble(err) {
		return nil, err
	}
	if err != nil {
		s.options.Logger.Error("the audit file cannot be opened for writing; retrying", "file", path, "error", err)
	}
	if s.chainEnd, err = s.findChainEnd(""); err == nil {
		err = s.checkOwner(s.chainEnd) // A node that takes no lock may have written meanwhile.
	}
	if err != nil {
		if s.out != nil {
			s.out.Close()
		}
		return nil, err
	}
	s.started = true
	return s, nil
}

// Name implements Sink.
func (s *FileSink) Name() string { return "file:" + cmp.Or(s.insteadOf, s.path) }

func (s *FileSink) isFile() bool { return !s.special }

// Last returns the last record that the sink's files held when the sink was opened.
func (s *FileSink) Last() Found { return s.chainEnd }

// Announce sets the function that writes an audit record when the sink removes an old file. If it is never called,
// removals are not recorded.
func (s *FileSink) Announce(record announce) { s.recordEvent = record }

// Write implements Sink.
func (s *FileSink) Write(b *Batch) error {
	err := s.write(b.Lines, len(b.Ends) > 1)
	switch {
	case err != nil:
		s.sweepAfterFailure(err)
	case s.regular:
		s.size.Add(int64(len(b.Lines)))
		s.maintainFiles(b.Rotate)
	}
	return err
}

func (s *FileSink) write(lines []byte, busy bool) error {
	if s.out != nil && (s.reopen.Swap(false) || s.fileWasMoved(busy)) {
		s.releaseFile()
	}
	if s.out == nil {
		if err := s.open(); err != nil {
			return err
		}
	}
	if s.torn {
		lines = append([]byte{'\n'}, lines...)
	}
	_, err := s.out.Write(lines)
	if err == nil && s.options.Fsync {
		if err = s.out.Sync(); err != nil && s.regular {
			s.markSyncFailed(err)
		}
	}
	if err != nil {
		s.dropFile()
		return err
	}
	if !s.regular && !s.special { // The Log counts on a file, but a pipe or a device has taken its place.
		s.dropFile()
		return errNotRegularFile
	}
	s.dirty = s.regular && !s.options.Fsync
	s.torn = false
	return nil
}

// fileWasMoved reports whether the path no longer names the open file, in which case further records would be lost. The
// check costs nearly as much as a write, so a busy sink does it only once per pathCheckInterval.
func (s *FileSink) fileWasMoved(busy bool) bool {
	if !s.regular || busy && time.Since(s.pathCheckedAt) < pathCheckInterval {
		return false
	}
	s.pathCheckedAt = time.Now()
	now, err := platform.StatFile(s.path)
	if err != nil || !now.Same(s.inode) {
		return true
	}
	s.size.Store(now.Size) // The file may have been truncated.
	return false
}

// open opens the file and checks whether a failed write or a crash left an incomplete line at its end. It leaves the
// missing newline to the next write. Opening must succeed on a full disk, so that old files can be removed.
func (s *FileSink) open() error {
	f, err := s.options.files.open(s.path)
	if err != nil {
		return err
	}
	s.regular, s.torn = false, false
	info, err := f.Stat()
	if err == nil && info.Mode().IsRegular() {
		s.inode, s.regular = platform.FileOf(info)
		s.beginFile(info.Size(), info.ModTime())
		s.torn, err = endsTorn(f, info.Size())
		if err == nil {
			err = s.claim(f, info.Size())
		}
		if err == nil && s.options.Fsync { // The file may be new.
			if err = s.options.files.syncDir(filepath.Dir(s.path)); platform.DiskTrouble(err) {
				s.markSyncFailed(err)
			}
		}
		s.newName.Store(true)
		s.lastOpened.Store(&f)
	}
	if err != nil {
		f.Close()
		return err
	}
	s.out = f
	return nil
}

// endsTorn reports whether a file of size bytes ends in a line without its newline.
func endsTorn(f io.ReaderAt, size int64) (bool, error) {
	if size == 0 {
		return false, nil
	}
	var last [1]byte
	_, err := f.ReadAt(last[:], size-1)
	return last[0] != '\n', err
}

// Reopen makes the sink reopen its path before the next batch. It supports external log rotation.
func (s *FileSink) Reopen() { s.reopen.Store(true) }

// Trouble returns the errors that prevent the sink from syncing, rotating, compressing or removing files, or nil.
func (s *FileSink) Trouble() error {
	var all error
	for _, err := range []*error{s.syncErr.Load(), s.rotateErr.Load(), s.removeErr.Load(), s.compressErr.Load()} {
		if err != nil {
			all = errors.Join(all, *err)
		}
	}
	return all
}

// Close implements Sink.
func (s *FileSink) Close() error {
	s.closing.Store(true)
	s.sweeps.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.unsynced {
		f.Close()
	}
	s.unsynced = nil
	if s.out == nil {
		return nil
	}
	return s.detach().Close()
}

// fileSystem holds the file system operations that a FileSink uses, other than stat calls.
type fileSystem interface {
	open(path string) (file, error) // opens for appending and reading, creating the file if needed
	move(from, to string) error     // fails if the destination exists
	replace(from, to string) error
	remove(path string) error
	list(dir string) ([]os.DirEntry, error)
	syncDir(dir string) error
	read(path string) (file, error) // opens for reading and syncing
}

type osFiles struct{}

func (osFiles) open(path string) (file, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o600)
	if err == nil {
		if err = restrictToOwner(f); err == nil {
			return osFile{f}, nil
		}
		f.Close()
	}
	return nil, err // Avoid returning a typed nil.
}

func (osFiles) read(path string) (file, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err // Avoid returning a typed nil.
	}
	return osFile{f}, nil
}

type osFile struct{ *os.File }

func (f osFile) Write(b []byte) (int, error) { return platform.Write(f.File, b) }

func (f osFile) Sync() error { return platform.Sync(f.File) }

// restrictToOwner removes group and other permissions from a regular file.
func restrictToOwner(f *os.File) error {
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() || !platform.PrivateModes || info.Mode().Perm()&0o077 == 0 {
		return err
	}
	if platform.OwnedByUser(info) {
		return f.Chmod(0o600)
	}
	return fmt.Errorf("%s has mode %v and belongs to another user: restrict access to its owner (chmod 600)",
		f.Name(), info.Mode().Perm())
}

// move renames a file, and fails if the destination exists. os.Rename would silently replace the destination, so move
// first creates it with O_EXCL.
func (osFiles) move(from, to string) error {
	f, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	f.Close()
	if err = os.Rename(from, to); err != nil {
		os.Remove(to)
	}
	return err
}

func (osFiles) replace(from, to string) error { return os.Rename(from, to) }

func (osFiles) remove(path string) error { return os.Remove(path) }

func (osFiles) list(dir string) ([]os.DirEntry, error) { return os.ReadDir(dir) }

func (osFiles) syncDir(dir string) error { return platform.SyncDir(dir) }
