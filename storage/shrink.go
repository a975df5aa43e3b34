package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/lockstep-kms/lockstep/internal/platform"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// bbolt neither overwrites the pages of deleted entries nor returns them to the file system. Rewrite therefore copies
// the log into a new file while Raft continues to write. Entries that changed in the meantime are copied again until
// few remain. The rest is copied with writes blocked. The new file is then renamed over the old one, and the directory
// is synced before the next write.
//
// Whenever the process ends, the log's name therefore refers to a file with all acknowledged data. A failure before the
// rename does not harm the log. A failure after the rename counts as a failed write and stops the store, because it is
// then unknown which of the two files would survive a power loss.

const (
	copySuffix = ".copy-" // followed by a random number

	copyEntries = 1024    // entries per copy step
	copyBytes   = 4 << 20 // bytes per copy step, exceeded by at most one entry
	copyPause   = 50 * time.Millisecond
)

var errChanged = errors.New("too many log entries changed while the log was being copied")

// removeCopies removes the partial copies left by a process that ended while shrinking the log.
func removeCopies(path string) error {
	entries, err := os.ReadDir(filepath.Dir(path))
	for _, e := range entries {
		if isCopy, _ := filepath.Match(logFile+copySuffix+"*", e.Name()); isCopy {
			err = errors.Join(err, os.Remove(filepath.Join(filepath.Dir(path), e.Name())))
		}
	}
	return err
}

// Rewrite replaces the log's file with one that has nothing of the entries that were deleted before the call. It must
// not run concurrently with itself or with Close. Release ends it early.
func (l *LogStore) Rewrite() error {
	if err := l.Trouble(); err != nil {
		return err
	}
	info, err := os.Stat(l.path)
	if err != nil {
		return err
	}
	if err := l.checkSpaceForCopy(2 * (info.Size() - int64(l.Stats().FreeAlloc))); err != nil {
		return err
	}
	return l.shrink()
}

// checkSpaceForCopy returns an error if a copy of the given size would bring the free space close to LowWater.
func (l *LogStore) checkSpaceForCopy(bytes int64) error {
	free, err := l.options.Free(l.path)
	if err == nil && free < 2*l.options.LowWater+uint64(max(0, bytes)) {
		err = fmt.Errorf("%w for a copy of the log", ErrDiskLow)
	}
	return err
}

// LacksSpaceToRewrite estimates whether a data directory has too little free space to replace its snapshots and rewrite
// its log. It calls the file system, which may hang.
func LacksSpaceToRewrite(dir string, o LogOptions) bool {
	setDefaults(&o)
	log, _ := LogSize(dir) // A file that cannot be measured counts as empty.
	needed := 2 * log

	snapshots, _ := os.ReadDir(filepath.Join(dir, raftDir, snapshotsDir))
	for _, s := range snapshots {
		if info, err := s.Info(); err == nil {
			needed = max(needed, info.Size())
		}
	}

	free, err := o.Free(dir)
	return err == nil && free < 2*o.LowWater+uint64(needed)
}

// logCopy is a copy of the log that is being made.
type logCopy struct {
	log  *LogStore
	path string
	to   Store
	bolt *raftboltdb.BoltStore
	next uint64 // first index that is missing or outdated in the copy
	last uint64 // last index in the copy; 0 if it is empty
}

// shrink copies the log into a smaller file and switches to that file.
func (l *LogStore) shrink() error {
	before, err := os.Stat(l.path)
	if err != nil {
		return err
	}
	file, err := os.CreateTemp(filepath.Dir(l.path), logFile+copySuffix+"*") // CreateTemp uses mode 0600.
	if err != nil {
		return err
	}
	c := &logCopy{log: l, path: file.Name()}
	if err = file.Close(); err == nil {
		c.to, c.bolt, err = openStore(c.path, l.options)
	}
	if err == nil {
		err = c.catchUp()
	}
	old, renamed := l.bolt, false // No other goroutine replaces l.bolt.
	if err == nil {
		var aborted error
		err = l.write("replacing the raft log file with a compacted copy", func() error {
			if aborted = c.finish(); aborted != nil {
				return nil // The log is unchanged, so this is not a failed write.
			}
			l.step("renaming")
			if aborted = os.Rename(c.path, l.path); aborted != nil {
				return nil
			}
			renamed = true
			l.files.remember(l.path)
			l.step("syncing the directory")
			if err := platform.SyncDir(filepath.Dir(l.path)); err != nil {
				return err
			}
			l.swapMu.Lock()
			defer l.swapMu.Unlock()
			l.store, l.bolt = c.to, c.bolt
			return nil
		})
		err = errors.Join(err, aborted)
	}
	if !renamed {
		if c.bolt != nil {
			err = errors.Join(err, recoverBolt(c.bolt.Close))
		}
		return errors.Join(err, os.Remove(c.path))
	}
	if err != nil {
		return err
	}
	after, err := os.Stat(l.path)
	if err == nil {
		l.options.Logger.Debug("the raft log's file was rewritten", "bytes", after.Size(), "before", before.Size())
	}
	return errors.Join(err, recoverBolt(old.Close))
}

// step calls the test hook, if any, with the name of the next step.
func (l *LogStore) step(what string) {
	if l.options.onShrinkStep != nil {
		l.options.onShrinkStep(what)
	}
}

// catchUp copies entries in steps. When it returns, the copy lacks only the entries that were written during the last
// step.
func (c *logCopy) catchUp() error {
	l := c.log
	l.mu.Lock()
	l.lowestWritten = math.MaxUint64
	l.mu.Unlock()
	for {
		if err := l.checkSpaceForCopy(0); err != nil {
			return err
		}
		if all, err := c.advance(); err != nil || all {
			return err
		}
		select {
		case <-l.released:
			return ErrClosed
		case <-time.After(copyPause):
		}
	}
}

// advance copies one batch of entries. It reports whether the copy has all entries that existed when the call began.
func (c *logCopy) advance() (all bool, err error) {
	l := c.log
	l.mu.Lock()
	tail := l.tail
	// This step also copies the entries that were written since the last step, so only later writes need tracking.
	c.next, l.lowestWritten = min(c.next, l.lowestWritten), math.MaxUint64
	l.mu.Unlock()
	if err := c.dropStale(tail); err != nil {
		return false, err
	}
	var logs []*raft.Log
	for size := 0; size < copyBytes && len(logs) < copyEntries && c.next+uint64(len(logs)) <= tail.to && tail.to > 0; {
		log, err := l.readRawEntry(c.next + uint64(len(logs)))
		if errors.Is(err, raft.ErrLogNotFound) {
			break // The entry was deleted in the meantime.
		}
		if err != nil {
			return false, err
		}
		logs = append(logs, log)
		size += len(log.Data)
	}
	if len(logs) > 0 {
		l.step("copying entries")
		if err := recoverBolt(func() error { return c.to.StoreLogs(logs) }); err != nil {
			return false, err
		}
		c.last = logs[len(logs)-1].Index
		if err := c.verifyFrom(logs[0].Index); err != nil {
			return false, err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	c.next = min(c.next+uint64(len(logs)), l.lowestWritten)
	l.lowestWritten = math.MaxUint64
	return c.next > tail.to, nil
}

// readRawEntry returns an entry in its stored form, with its checksum, after verifying the checksum.
func (l *LogStore) readRawEntry(index uint64) (*raft.Log, error) {
	log := &raft.Log{}
	if err := l.withStore(func(s Store) error { return s.GetLog(index, log) }); err != nil {
		return nil, err
	}
	checked := *log
	return log, verifyEntry(index, &checked)
}

// verifyFrom reads back and verifies the copied entries, starting at the given index.
func (c *logCopy) verifyFrom(from uint64) error {
	for i := from; i <= c.last; i++ {
		var log raft.Log
		if err := recoverBolt(func() error { return c.to.GetLog(i, &log) }); err != nil {
			return err
		}
		if err := verifyEntry(i, &log); err != nil {
			return err
		}
	}
	return nil
}

// dropStale removes entries from the copy if the log has since deleted or rewritten them.
func (c *logCopy) dropStale(tail span) error {
	if c.next = min(c.next, tail.to+1); c.last > 0 && c.next <= c.last {
		c.log.step("deleting copied entries")
		if err := recoverBolt(func() error { return c.to.DeleteRange(c.next, c.last) }); err != nil {
			return err
		}
		c.last = c.next - 1
	}
	first, err := uint64(0), error(nil)
	if err = recoverBolt(func() (err error) { first, err = c.to.FirstIndex(); return err }); err != nil {
		return err
	}
	if first == 0 {
		c.last, c.next = 0, max(tail.from, 1)
		return nil
	}
	for ; first < tail.from; first = min(first+deleteChunkSize, tail.from) {
		c.log.step("deleting old entries")
		if err := recoverBolt(func() error {
			return c.to.DeleteRange(first, min(first+deleteChunkSize, tail.from)-1)
		}); err != nil {
			return err
		}
	}
	if c.last < tail.from {
		c.last, c.next = 0, tail.from
	}
	return nil
}

// finish copies the remaining data. The caller has blocked all other writes.
func (c *logCopy) finish() error {
	l := c.log
	for begun := time.Now(); ; {
		all, err := c.advance()
		if err != nil {
			return err
		}
		if all {
			break
		}
		if time.Since(begun) > time.Second { // Writes are blocked, so give up soon.
			return errChanged
		}
	}
	l.mu.Lock()
	tail := l.tail
	l.mu.Unlock()
	if err := c.dropStale(tail); err != nil {
		return err
	}
	for _, bound := range []func(Store) (uint64, error){Store.FirstIndex, Store.LastIndex} {
		var want, got uint64
		err := recoverBolt(func() (err error) {
			if want, err = bound(l.store); err == nil {
				got, err = bound(c.to)
			}
			return err
		})
		if err != nil {
			return err
		}
		if got != want { // This happens after a snapshot was installed, until the older entries are deleted.
			return fmt.Errorf("%w: the log ends at entry %d, but the copy ends at %d", errChanged, want, got)
		}
	}
	if err := c.copyStableValues(); err != nil {
		return err
	}
	return c.copyBirthTime()
}

// copyBirthTime stores the creation time of the original log in the copy. See BirthTime.
func (c *logCopy) copyBirthTime() error {
	first, err := c.log.BirthTime()
	if err != nil || first == 0 {
		return err
	}
	born, err := fileBirthTime(c.path)
	if err != nil {
		return err
	}
	note := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(born)), uint64(first))
	c.log.step("noting its age")
	return recoverBolt(func() error {
		return c.to.Set([]byte(birthTimeKey), checksumValue([]byte(birthTimeKey), note))
	})
}

// copyStableValues copies the values of the stable store. It reads the file directly, because the store cannot list its
// keys. No writes run in the meantime.
func (c *logCopy) copyStableValues() error {
	file, err := os.Open(c.log.path)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	f, err := openBolt(file, info.Size())
	if err != nil {
		return err
	}
	return f.forEachBucket(func(b element) error {
		if string(b.key) != "conf" {
			return nil
		}
		return f.walkBucket(b, func(e element) error {
			value, err := e.value()
			if err == nil {
				_, err = verifyValue(e.key, value)
			}
			if err != nil {
				return err
			}
			c.log.step("copying a value")
			return recoverBolt(func() error { return c.to.Set(e.key, value) })
		})
	})
}
