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

// bbolt gives no page back to the file system. So a log that was large once, as after an import of many keys, keeps its file for ever.
// When pages that were free for a whole hour are most of the file, the log is copied into a new file beside it, while Raft goes on to
// write. What changed meanwhile is copied again, until little is left; that is done while no write is under way, and then the new file
// gets the name of the old one, which is synced before the next write begins.
//
// So whenever the process ends, there is one file of that name, and it has all that was acknowledged. Until the rename nothing that
// goes wrong hurts the log. An error behind it is that of a write, and latched: it is not known then which of the two files a loss of power
// would leave.

const (
	copySuffix  = ".copy-" // and a random number
	shrinkAbove = 64 << 20
	shrinkTicks = 60 * 60 * 10 // an hour

	copyEntries = 1024    // at once
	copyBytes   = 4 << 20 // at once, one entry more at most
	copyRest    = 50 * time.Millisecond
)

var errChanged = errors.New("the log was changed too much while it was copied")

// removeCopies removes what a process left that ended while it copied.
func removeCopies(path string) error {
	entries, err := os.ReadDir(filepath.Dir(path))
	for _, e := range entries {
		if isCopy, _ := filepath.Match(logFile+copySuffix+"*", e.Name()); isCopy {
			err = errors.Join(err, os.Remove(filepath.Join(filepath.Dir(path), e.Name())))
		}
	}
	return err
}

// shrinkSoon makes the file smaller if so many bytes in it are of no use; mu is held.
func (l *LogStore) shrinkSoon(idle int) {
	if l.shrinking || l.closed || l.failed != nil || l.low != nil {
		return
	}
	l.shrinking = true
	go func() {
		info, err := os.Stat(l.path)
		if err == nil && info.Size() > l.options.shrinkAbove && int64(idle) > info.Size()/2 {
			if err = l.roomFor(2 * (info.Size() - int64(idle))); err == nil {
				err = l.shrink()
			}
		}
		if err != nil {
			l.options.Logger.Warn("the raft log's file could not be made smaller; it is tried again in an hour", "error", err)
		}
		l.mu.Lock()
		l.shrinking = false
		l.mu.Unlock()
	}()
}

// roomFor returns an error when a copy of so many bytes would bring the free space near the mark.
func (l *LogStore) roomFor(bytes int64) error {
	free, err := l.options.Free(l.path)
	if err == nil && free < 2*l.options.LowWater+uint64(max(0, bytes)) {
		err = fmt.Errorf("%w for a copy of the log", ErrDiskLow)
	}
	return err
}

// logCopy is a copy of the log while it is made.
type logCopy struct {
	log  *LogStore
	path string
	to   Store
	bolt *raftboltdb.BoltStore
	next uint64 // the first entry that the copy does not have as the log has it
	last uint64 // the last entry in the copy; 0: it is empty
}

// shrink copies the log into a smaller file and goes on with that.
func (l *LogStore) shrink() error {
	before, err := os.Stat(l.path)
	if err != nil {
		return err
	}
	file, err := os.CreateTemp(filepath.Dir(l.path), logFile+copySuffix+"*") // mode 0600
	if err != nil {
		return err
	}
	c := &logCopy{log: l, path: file.Name()}
	if err = file.Close(); err == nil {
		c.to, c.bolt, err = openStore(c.path, l.options)
	}
	if err == nil {
		err = c.follow()
	}
	old, renamed := l.bolt, false // no other goroutine swaps
	if err == nil {
		var aborted error
		err = l.write("putting a smaller file in the place of the raft log's", func() error {
			if aborted = c.finish(); aborted != nil {
				return nil // the log is as it was
			}
			l.step("renaming")
			if aborted = os.Rename(c.path, l.path); aborted != nil {
				return nil
			}
			renamed = true
			l.step("syncing the directory")
			if err := platform.SyncDir(filepath.Dir(l.path)); err != nil {
				return err
			}
			l.swapping.Lock()
			defer l.swapping.Unlock()
			l.store, l.bolt = c.to, c.bolt
			return nil
		})
		err = errors.Join(err, aborted)
	}
	if !renamed {
		if c.bolt != nil {
			err = errors.Join(err, guarded(c.bolt.Close))
		}
		return errors.Join(err, os.Remove(c.path))
	}
	if err != nil {
		return err
	}
	after, err := os.Stat(l.path)
	if err == nil {
		l.options.Logger.Info("the raft log's file is smaller", "bytes", after.Size(), "before", before.Size())
	}
	return errors.Join(err, guarded(old.Close))
}

// step tells a test what is about to be done.
func (l *LogStore) step(what string) {
	if l.options.step != nil {
		l.options.step(what)
	}
}

// follow copies until only that is left which was written during the last step.
func (c *logCopy) follow() error {
	l := c.log
	l.mu.Lock()
	l.written = math.MaxUint64
	l.mu.Unlock()
	for {
		if err := l.roomFor(0); err != nil {
			return err
		}
		if all, err := c.advance(); err != nil || all {
			return err
		}
		select {
		case <-l.done:
			return ErrClosed
		case <-time.After(copyRest):
		}
	}
}

// advance copies some entries, and reports whether the copy has all that there were when it began.
func (c *logCopy) advance() (all bool, err error) {
	l := c.log
	l.mu.Lock()
	tail := l.tail
	l.mu.Unlock()
	if err := c.drop(tail); err != nil {
		return false, err
	}
	var logs []*raft.Log
	for size := 0; size < copyBytes && len(logs) < copyEntries && c.next+uint64(len(logs)) <= tail.to && tail.to > 0; {
		log, err := l.raw(c.next + uint64(len(logs)))
		if errors.Is(err, raft.ErrLogNotFound) {
			break // it was deleted meanwhile
		}
		if err != nil {
			return false, err
		}
		logs = append(logs, log)
		size += len(log.Data)
	}
	if len(logs) > 0 {
		l.step("copying entries")
		if err := guarded(func() error { return c.to.StoreLogs(logs) }); err != nil {
			return false, err
		}
		c.last = logs[len(logs)-1].Index
		if err := c.check(logs[0].Index); err != nil {
			return false, err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	c.next = min(c.next+uint64(len(logs)), l.written)
	l.written = math.MaxUint64
	return c.next > tail.to, nil
}

// raw returns an entry with its checksum, which fits.
func (l *LogStore) raw(index uint64) (*raft.Log, error) {
	log := &raft.Log{}
	if err := l.reading(func(s Store) error { return s.GetLog(index, log) }); err != nil {
		return nil, err
	}
	checked := *log
	return log, openEntry(index, &checked)
}

// check reads what was copied from an entry on.
func (c *logCopy) check(from uint64) error {
	for i := from; i <= c.last; i++ {
		var log raft.Log
		if err := guarded(func() error { return c.to.GetLog(i, &log) }); err != nil {
			return err
		}
		if err := openEntry(i, &log); err != nil {
			return err
		}
	}
	return nil
}

// drop takes from the copy what the log no longer has, or has otherwise.
func (c *logCopy) drop(tail span) error {
	if c.next = min(c.next, tail.to+1); c.last > 0 && c.next <= c.last {
		c.log.step("deleting copied entries")
		if err := guarded(func() error { return c.to.DeleteRange(c.next, c.last) }); err != nil {
			return err
		}
		c.last = c.next - 1
	}
	first, err := uint64(0), error(nil)
	if err = guarded(func() (err error) { first, err = c.to.FirstIndex(); return err }); err != nil {
		return err
	}
	if first == 0 {
		c.last, c.next = 0, max(tail.from, 1)
		return nil
	}
	for ; first < tail.from; first = min(first+deleteChunk, tail.from) {
		c.log.step("deleting old entries")
		if err := guarded(func() error { return c.to.DeleteRange(first, min(first+deleteChunk, tail.from)-1) }); err != nil {
			return err
		}
	}
	if c.last < tail.from {
		c.last, c.next = 0, tail.from
	}
	return nil
}

// finish copies the rest while nothing else is written.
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
		if time.Since(begun) > time.Second { // writes wait
			return errChanged
		}
	}
	l.mu.Lock()
	tail := l.tail
	l.mu.Unlock()
	if err := c.drop(tail); err != nil {
		return err
	}
	for _, bound := range []func(Store) (uint64, error){Store.FirstIndex, Store.LastIndex} {
		var want, got uint64
		err := guarded(func() (err error) {
			if want, err = bound(l.store); err == nil {
				got, err = bound(c.to)
			}
			return err
		})
		if err != nil {
			return err
		}
		if got != want { // as after a snapshot was installed, until older entries are deleted
			return fmt.Errorf("%w: it ends at entry %d and the copy at %d", errChanged, want, got)
		}
	}
	if err := c.values(); err != nil {
		return err
	}
	return c.age()
}

// age notes in the copy how old the log is, see Born.
func (c *logCopy) age() error {
	first, err := c.log.Born()
	if err != nil || first == 0 {
		return err
	}
	born, err := bornAt(c.path)
	if err != nil {
		return err
	}
	note := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(born)), uint64(first))
	c.log.step("noting its age")
	return guarded(func() error { return c.to.Set([]byte(bornKey), sealValue([]byte(bornKey), note)) })
}

// values copies the values of the stable store. They are read without bbolt, which tells no keys; nothing is written meanwhile.
func (c *logCopy) values() error {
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
	return f.buckets(func(b element) error {
		if string(b.key) != "conf" {
			return nil
		}
		return f.bucket(b, func(e element) error {
			value, err := e.value()
			if err == nil {
				_, err = openValue(e.key, value)
			}
			if err != nil {
				return err
			}
			c.log.step("copying a value")
			return guarded(func() error { return c.to.Set(e.key, value) })
		})
	})
}
