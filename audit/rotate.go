package audit

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/internal/platform"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

const (
	rotateRetryDelay = time.Minute // delay before a failed rotation is retried
	sweepEvery       = time.Hour
	minSweepInterval = time.Minute // minimum time between sweeps while writes fail
	// If a rotated name is taken, up to this many later timestamps are tried, one millisecond apart.
	nameAttempts = 1000
)

// beginFile records the size of the file and the time at which it is due for rotation by age. The file is due at the
// end of the MaxAge period in which its last record was written (the parameter last). An empty file is never due.
func (s *FileSink) beginFile(size int64, last time.Time) {
	s.size.Store(size)
	s.periodEnd.Store(0)
	if s.options.MaxAge > 0 && size > 0 {
		s.periodEnd.Store(last.Truncate(s.options.MaxAge).Add(s.options.MaxAge).UnixNano())
	}
}

// WantsRotation reports whether the file has reached its maximum size or the end of its period.
func (s *FileSink) WantsRotation(now time.Time) bool {
	size, ends, at := s.size.Load(), s.periodEnd.Load(), now.UnixNano()
	if at < s.rotateNotBefore.Load() {
		return false
	}
	return s.options.MaxSize > 0 && size >= s.options.MaxSize || ends != 0 && at >= ends
}

// maintainFiles runs after a write. It rotates the file and starts the removal of old files, if either is due.
func (s *FileSink) maintainFiles(rotate bool) {
	now := s.options.Now()
	s.diskFull.Store(false)
	if s.periodEnd.Load() == 0 {
		s.beginFile(s.size.Load(), now)
	}
	if rotate && s.WantsRotation(now) {
		if err := s.rotate(now); err != nil {
			s.rotateNotBefore.Store(now.Add(rotateRetryDelay).UnixNano())
			s.reportFileError(&s.rotateErr, "the audit file cannot be rotated; writing continues in the same file", err)
		} else {
			s.nextSweepAt = now
		}
	}
	if !now.Before(s.nextSweepAt) {
		s.startSweep(now)
	}
}

// startSweep removes old files in the background and then, if compression is enabled, compresses the remaining files.
// It does nothing if the previous run has not finished.
func (s *FileSink) startSweep(now time.Time) {
	if !s.sweeping.CompareAndSwap(false, true) {
		return
	}
	s.lastSweepAt, s.nextSweepAt = now, now.Add(sweepEvery)
	s.sweeps.Go(func() {
		defer s.sweeping.Store(false)
		s.sweep(now)
		if s.options.Compress {
			s.compress()
		}
	})
}

// sweepAfterFailure starts the removal of old files after a failed write, because the disk may be full. It does so at
// most once a minute, because failed writes come in bursts.
func (s *FileSink) sweepAfterFailure(failure error) {
	s.diskFull.Store(platform.DiskFull(failure))
	if now := s.options.Now(); now.Sub(s.lastSweepAt) >= minSweepInterval && !errors.Is(failure, ErrShared) {
		s.startSweep(now)
	}
}

// rotate renames the file to a timestamped name, never overwriting another file, and opens a new file. The timestamp is
// later than all existing timestamps, even if the clock was set back, so that the names sort in chain order. On error
// the file is not moved.
func (s *FileSink) rotate(now time.Time) error {
	all, err := s.rotatedFiles()
	if err != nil {
		return err
	}
	for _, f := range all {
		if after := f.rotatedAt.Add(time.Millisecond); f.rotatedByUs && after.After(now) {
			now = after
		}
	}
	for i := range nameAttempts {
		err = s.options.files.move(s.path, chain.RotatedName(s.path, now.Add(time.Duration(i)*time.Millisecond)))
		if !errors.Is(err, os.ErrExist) {
			break
		}
	}
	if err != nil {
		return err
	}
	s.releaseFile()
	s.size.Store(0)
	s.rotateErr.Store(nil)
	if err := s.open(); err != nil {
		// The next batch tries again.
		s.options.Logger.Error("the audit file cannot be reopened after rotation", "error", err)
	}
	return nil
}

// rotatedFile describes a rotated audit file.
type rotatedFile struct {
	path        string
	rotatedByUs bool      // rotated by this sink, not by logrotate(8)
	zipped      bool      // whether the name has the suffix of a compressed file
	rotatedAt   time.Time // rotation time from the name, or else the modification time
	size        int64
}

// rotatedFiles lists the sink's rotated files, oldest first.
func (s *FileSink) rotatedFiles() ([]rotatedFile, error) {
	entries, err := s.options.files.list(filepath.Dir(s.path))
	if err != nil {
		return nil, err
	}
	var all []rotatedFile
	for _, e := range entries {
		at, ours, ok := chain.Rotated(s.path, e.Name())
		if !ok || !e.Type().IsRegular() {
			continue
		}
		info, err := e.Info()
		if err != nil {
			continue // The file was removed in the meantime.
		}
		if !ours {
			at = info.ModTime()
		}
		all = append(all, rotatedFile{filepath.Join(filepath.Dir(s.path), e.Name()), ours,
			strings.HasSuffix(e.Name(), chain.Compressed), at, info.Size()})
	}
	slices.SortStableFunc(all, func(a, b rotatedFile) int { return a.rotatedAt.Compare(b.rotatedAt) })
	return all, nil
}

// sweep removes rotated files that are too old, exceed the size limit or have been sent to a remote receiver. It starts
// with the oldest, so the remaining trail has no holes.
//
// A missing file looks like tampering, so sweep first writes a signed audit record of the removal to this sink. An
// unsigned record is weaker evidence, because after a restart anybody could have written it. A file therefore normally
// stays until its removal record is signed. A file is removed without a signature only if the files exceed the size
// limit or the disk is full.
func (s *FileSink) sweep(now time.Time) {
	all, err := s.ownRotatedFiles()
	if err != nil {
		s.reportFileError(&s.removeErr, "old audit files cannot be listed", err)
		return
	}
	all = slices.DeleteFunc(all, func(f rotatedFile) bool {
		return !f.rotatedByUs || f.zipped && !s.compressedByUs(f.path)
	})
	total := s.size.Load()
	for _, f := range all {
		total += f.size
	}
	for i, f := range all {
		aged := s.options.Retain > 0 && now.Sub(f.rotatedAt) > s.options.Retain
		large := s.options.RetainSize > 0 && total > s.options.RetainSize
		if !aged && !large && !isShipped(f.path) {
			break
		}
		next := s.path
		if i+1 < len(all) {
			next = all[i+1].path
		}
		err := s.recordRemoval(f.path, next, large)
		if errors.Is(err, ErrClosed) || err != nil && !large && !s.diskFull.Load() {
			return
		}
		err = s.options.files.remove(f.path)
		// Stop here, because removing the next file would leave an unexplained hole.
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			s.reportFileError(&s.removeErr, "an old audit file cannot be removed", err)
			return
		}
		delete(s.compressedPaths, f.path)
		for _, mark := range shippedMarks(f.path) {
			_ = os.Remove(mark)
		}
		s.options.Logger.Info("an old audit file was removed", "file", filepath.Base(f.path))
		total -= f.size
	}
	s.removeErr.Store(nil)
}

// recordRemoval writes an audit record about the removal of the file at path, with the range of records that the file
// held. The parameter next is the path of the following file. If the removed file is unreadable, the following file's
// first record supplies the last sequence number and hash. If unsigned is true, the audit record need not be signed.
func (s *FileSink) recordRemoval(path, next string, unsigned bool) error {
	if s.recordEvent == nil {
		return nil
	}
	first, last, err := rangeOf(path, "")
	if err != nil {
		s.options.Logger.Error("an old audit file cannot be read; removing it anyway", "file", path, "error", err)
		if behind, _, err := rangeOf(next, ""); err == nil && behind.Seq > 0 {
			last.Seq, last.Hash = behind.Seq-1, behind.Prev
		}
	}
	err = s.recordEvent(unsigned || s.diskFull.Load(), eventRemoved, Pair{Key: "sink", Value: s.Name()},
		Pair{Key: "file", Value: filepath.Base(path)},
		Int("firstSeq", int64(first.Seq)), Int("lastSeq", int64(last.Seq)), Pair{Key: "lastHash", Value: last.Hash.String()})
	if err == nil {
		err = s.Sync() // The record must reach the disk before the removal does.
	}
	return err
}

// reportFileError logs a failed file operation with the given message. It stores err in *where, so that Trouble returns
// it. The caller clears *where when the operation succeeds again.
func (s *FileSink) reportFileError(where *atomic.Pointer[error], what string, err error) {
	where.Store(&err)
	s.options.Logger.Error(what, "file", s.path, "error", err)
}
