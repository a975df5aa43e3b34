package audit

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// syncer is a Sink that can make accepted records survive a power failure.
type syncer interface{ Sync() error }

// maxUnsynced is the maximum number of rotated or replaced files that are kept open for the next Sync. If there are
// more, the oldest is synced immediately.
const maxUnsynced = 8

var (
	errRecordMissing  = errors.New("the sink does not have the record")
	errNotRegularFile = errors.New("the sink is not a regular file")
)

// syncThrough syncs the sinks that support it, and returns nil as soon as one has all records up to seq on disk. The
// cluster waits for this before it stores a signature over the chain. A stored signature therefore never covers a
// record that a power failure could lose. Sinks sync independently, so a hung sink does not block the others.
// syncThrough waits for at most the log's timeout.
func (l *Log) syncThrough(seq uint64) error {
	late, cancel := context.WithTimeout(context.Background(), l.options.Timeout)
	defer cancel()
	results := make(chan error, len(l.sinks))
	able := 0
	for _, m := range l.sinks {
		l.mu.Lock()
		y, ok := m.sink.(syncer)
		ok = ok && m.file
		o, opening := m.sink.(*Opening)
		l.mu.Unlock()
		if opening && o.isFile() {
			able++
			results <- m.wrapErr(o.err)
		}
		if !ok {
			continue
		}
		able++
		if !m.syncing.CompareAndSwap(false, true) {
			results <- m.wrapErr(ErrHung)
			continue
		}
		go func() {
			err := errRecordMissing
			select {
			case <-l.awaitRecord(m, seq):
				if last, ok := l.hasRecord(m, seq); ok {
					if err = y.Sync(); err == nil {
						l.state.confirm(m.index, last)
					}
				}
			case <-late.Done():
			}
			m.syncing.Store(false)
			results <- m.wrapErr(err)
		}()
	}
	if able == 0 {
		return nil
	}
	var failures error
	for range able {
		select {
		case err := <-results:
			if err == nil {
				return nil
			}
			failures = errors.Join(failures, err)
		case <-late.Done():
			return errors.Join(failures, ErrHung)
		}
	}
	return failures
}

// awaitRecord returns a channel that is closed once the sink has accepted or missed record seq. Only one caller may
// wait at a time.
func (l *Log) awaitRecord(m *sinkQueue, seq uint64) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	arrival := make(chan struct{})
	m.awaitedSeq, m.awaitDone = seq, arrival
	m.notifyWaiter()
	return arrival
}

// notifyWaiter wakes the caller of awaitRecord if the sink has accepted or missed the awaited record. Log.mu must be
// held.
func (m *sinkQueue) notifyWaiter() {
	if m.awaitDone != nil && (m.awaitedSeq <= m.lastAccepted.seq || m.missedRecord(m.awaitedSeq)) {
		close(m.awaitDone)
		m.awaitDone = nil
	}
}

// missedRecord reports whether the sink may have missed record seq. Earlier gaps are not remembered, so every record up
// to the end of the last reported gap counts as missed. Log.mu must be held.
func (m *sinkQueue) missedRecord(seq uint64) bool {
	switch {
	case seq <= m.lastGapEnd:
		return true
	case m.gapReport != nil:
		return m.gapStart <= seq && seq < m.gapReport.First || m.nextGapStart != 0 && m.nextGapStart <= seq
	default:
		return m.gapStart != 0 && m.gapStart <= seq
	}
}

// hasRecord returns the last record that the sink accepted, and reports whether it has record seq.
func (l *Log) hasRecord(m *sinkQueue, seq uint64) (chainPos, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return m.lastAccepted, seq <= m.lastAccepted.seq && !m.missedRecord(seq)
}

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
		if err := errors.Join(f.Sync(), f.Close()); err != nil {
			s.markSyncFailed(err)
		}
	}
}

// markSyncFailed records that written data may never reach the disk. After a failed fsync, Linux marks the pages as
// clean, and a later fsync succeeds without writing them. The hashes of all later records depend on that data. Sync
// therefore keeps returning the error until the node restarts.
func (s *FileSink) markSyncFailed(err error) {
	err = fmt.Errorf("written records may not have reached the disk, so this sink cannot anchor the audit chain "+
		"until the node is restarted: %w", err)
	if s.syncErr.CompareAndSwap(nil, &err) {
		s.options.Logger.Error("the audit file cannot be synced", "file", s.path, "error", err)
	}
}

// Sync flushes all data written so far to disk. After an error the data may be lost; see markSyncFailed. Sync may be
// called concurrently with Write.
func (s *FileSink) Sync() error {
	if s.options.Fsync {
		return s.syncFailure()
	}
	s.syncMu.Lock()
	defer s.syncMu.Unlock()
	f, err := s.openCurrent()
	if err != nil {
		return err
	}
	s.syncIfMoved(f)
	s.mu.Lock()
	left := s.unsynced
	s.unsynced = nil
	s.mu.Unlock()
	s.syncAndClose(append(left, f))
	if err := s.options.files.syncDir(filepath.Dir(s.path)); err != nil {
		s.markSyncFailed(err)
	}
	return s.syncFailure()
}

func (s *FileSink) syncFailure() error {
	if err := s.syncErr.Load(); err != nil {
		return *err
	}
	return nil
}

// syncIfMoved syncs the file that was written last, if another program has since put a different file at its path.
func (s *FileSink) syncIfMoved(atPath file) {
	written := s.lastOpened.Load()
	if written == nil {
		return
	}
	was, err := (*written).Stat()
	if is, _ := atPath.Stat(); err != nil || os.SameFile(was, is) {
		return
	}
	if err := (*written).Sync(); err != nil && !errors.Is(err, os.ErrClosed) { // It was synced before it was closed.
		s.markSyncFailed(err)
	}
}

// openCurrent opens the file at the sink's path. Sync calls it before it takes the list s.unsynced. A file that is
// rotated in the meantime is then synced in any case: it is either the file opened here or on that list.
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
