package audit

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/lockstep-kms/lockstep/internal/platform"
)

// syncer is a Sink that can make accepted records survive a power failure.
type syncer interface{ Sync() error }

// maxUnsynced is the maximum number of rotated or replaced files that are kept open for the next Sync. If there are
// more, the oldest is synced immediately.
const maxUnsynced = 8

var errNotRegularFile = errors.New("the sink is not a regular file")

// releaseFile stops writing to the open file. If the file's data may not be on disk yet, the file stays open until the
// next Sync. Otherwise it is closed.
func (s *FileSink) releaseFile() {
	f := s.detach()
	if s.options.Fsync || !s.regular {
		f.Close()
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unsynced = append(s.unsynced, f)
	if len(s.unsynced) > maxUnsynced { // A Sync that starts now blocks on mu until this file is synced.
		s.syncAndClose(s.unsynced[:1])
		s.unsynced = s.unsynced[1:]
	}
}

// detach stops writing to the open file, and returns it unlocked, so that the sink can open it again.
func (s *FileSink) detach() file {
	f := s.out
	s.out, s.dirty = nil, false
	_ = setClaim(f, false) // Closing releases the lock too.
	return f
}

// dropFile closes the open file after a failed write. It first syncs the accepted records: the file may be moved away
// before the next Sync, and keeping it open would keep a deleted file's space in use.
func (s *FileSink) dropFile() {
	if s.dirty {
		s.syncAndClose([]file{s.detach()})
	} else {
		s.detach().Close()
	}
}

func (s *FileSink) syncsEachWrite() bool { return s.options.Fsync }

func (s *FileSink) syncAndClose(left []file) {
	for _, f := range left {
		s.syncFile(f)
		if err := f.Close(); err != nil {
			s.markSyncFailed(err)
		}
	}
}

func (s *FileSink) syncFile(f file) {
	if err := f.Sync(); err != nil && !errors.Is(err, os.ErrClosed) { // It was synced before it was closed.
		s.markSyncFailed(err)
	}
}

// markSyncFailed records that written data may never reach the disk. After a failed fsync, Linux marks the pages as
// clean, and a later fsync succeeds without writing them. The hashes of all later records depend on that data. Sync
// therefore keeps returning the error until the node restarts.
func (s *FileSink) markSyncFailed(err error) {
	err = fmt.Errorf("written records may not have reached the disk, so this sink cannot anchor the audit chain "+
		"until the node is restarted: %w", err)
	if s.syncErr.Swap(&err) == nil {
		s.options.Logger.Error("the audit file cannot be synced", "file", s.path, "error", err)
	}
}

// Sync flushes all data written so far to disk. After an error the data may be lost; see markSyncFailed. Sync may be
// called concurrently with Write.
func (s *FileSink) Sync() error {
	if s.options.Fsync {
		return s.syncFailureSince(nil)
	}
	s.newName.Store(true)
	s.syncWritten()

	f, err := s.openCurrent() // It may hold records of the previous run, even if this one cannot write to it.
	if err != nil {
		return err
	}
	s.syncAndClose([]file{f})
	return s.syncFailureSince(nil)
}

// syncWritten syncs the records that the sink has accepted, whatever has since happened to the names of their files.
// It reports failures through markSyncFailed.
func (s *FileSink) syncWritten() {
	if s.options.Fsync {
		return
	}
	s.syncMu.Lock()
	defer s.syncMu.Unlock()

	current := s.lastOpened.Load() // A file that is rotated meanwhile is either this one or on the list.
	s.mu.Lock()
	left := s.unsynced
	s.unsynced = nil
	s.mu.Unlock()
	s.syncAndClose(left)
	if current != nil {
		s.syncFile(*current)
	}

	if !s.newName.Swap(false) {
		return
	}
	// Some file systems have no sync for directories, and a directory need not be readable.
	if err := s.options.files.syncDir(filepath.Dir(s.path)); platform.DiskTrouble(err) {
		s.newName.Store(true)
		s.markSyncFailed(err)
	}
}

// syncFailureSince returns the last failure of a sync, unless that is the given one.
func (s *FileSink) syncFailureSince(known *error) error {
	if err := s.syncErr.Load(); err != known {
		return *err
	}
	return nil
}

// openCurrent opens the file at the sink's path.
func (s *FileSink) openCurrent() (file, error) {
	info, err := os.Stat(s.path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, errNotRegularFile
	}
	return s.options.files.read(s.path)
}
