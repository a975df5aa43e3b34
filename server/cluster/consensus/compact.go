package consensus

import (
	"errors"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/transport"
)

// Raft counts entries to decide when to take a snapshot and how much of the log to keep. But an entry has between a
// dozen bytes and 256 KiB, and disk space and startup time depend on bytes. This file therefore counts bytes as well,
// and whichever limit is reached first applies.

// snapshotSizeDivisor keeps a large state from being written constantly. The byte limit triggers a snapshot only after
// the log has grown by the last snapshot's size divided by this number.
const snapshotSizeDivisor = 8

// entryOverhead is the number of bytes counted for each entry in addition to its data. Startup reads many small entries
// much more slowly than the same bytes in a few large entries.
const entryOverhead = 512

func entryWeight(l *raft.Log) int64 { return int64(len(l.Data)) + entryOverhead }

// backlog tracks the bytes of log that a restart would have to apply on top of the newest snapshot.
type backlog struct {
	threshold int64         // Config.SnapshotBytes
	wake      chan struct{} // has capacity 1; signals that a snapshot may be due

	appliedBytes     atomic.Int64 // bytes of entries applied since the node started
	snapshottedBytes atomic.Int64 // value of appliedBytes when the newest snapshot began
	snapshotSize     atomic.Int64 // size of the newest snapshot
	snapshotLost     atomic.Bool  // the newest snapshot is unreadable, or Raft is not continuing from it
}

func (b *backlog) add(bytes int64) {
	if b.appliedBytes.Add(bytes); b.due() {
		select {
		case b.wake <- struct{}{}:
		default:
		}
	}
}

func (b *backlog) markSnapshotLost() {
	b.snapshotLost.Store(true)
	b.add(0)
}

func (b *backlog) due() bool {
	return b.snapshotLost.Load() || b.threshold > 0 &&
		b.appliedBytes.Load()-b.snapshottedBytes.Load() >= max(b.threshold, b.snapshotSize.Load()/snapshotSizeDivisor)
}

// noteSnapshot records a finished snapshot. The parameter applied is the value of b.appliedBytes when the snapshot
// began.
func (b *backlog) noteSnapshot(applied int64, by *raft.SnapshotMeta) {
	b.snapshotSize.Store(by.Size)
	b.snapshottedBytes.Store(applied)
	b.snapshotLost.Store(false)
}

// sizesKept is the number of entry sizes to remember. It exceeds the number of entries that Raft keeps by default.
const sizesKept = 1 << 18

// entrySizes holds the sizes of the most recently applied entries, so that trimming need not read the log. Only the
// goroutine that applies entries adds to it. A copy of the struct stays valid while sizes are added to the original.
type entrySizes struct {
	first uint64 // log index of bytes[0]
	bytes []uint32
}

func (s *entrySizes) add(l *raft.Log) {
	// Start over if indexes were skipped, which happens after an election and after a snapshot is installed.
	if l.Index != s.first+uint64(len(s.bytes)) {
		*s = entrySizes{first: l.Index}
	}
	if s.bytes = append(s.bytes, uint32(entryWeight(l))); len(s.bytes) > sizesKept {
		s.first, s.bytes = s.first+1, s.bytes[1:]
	}
}

func (s entrySizes) sizeAt(index uint64) (bytes int, known bool) {
	if index < s.first || index-s.first >= uint64(len(s.bytes)) {
		return 0, false
	}
	return int(s.bytes[index-s.first]), true
}

// snapshotWhenDue takes a snapshot whenever the byte limit is reached, until the node closes.
func (n *Node) snapshotWhenDue() {
	for {
		select {
		case <-n.backlog.wake:
		case <-n.ctx.Done():
			return
		}
		for n.ctx.Err() == nil && n.backlog.due() && n.Snapshot().Error() != nil { // Raft has already logged the error.
			transport.Pause(n.ctx, n.cfg.Raft.SnapshotInterval)
		}
	}
}

// ownSnapshot is a snapshot that this node takes itself, whatever triggered it.
type ownSnapshot struct {
	raft.FSMSnapshot
	n            *Node
	appliedBytes int64 // backlog.appliedBytes when the snapshot began
	sizes        entrySizes
	durable      bool
}

// Persist implements raft.FSMSnapshot.
func (s *ownSnapshot) Persist(sink raft.SnapshotSink) error {
	err := s.FSMSnapshot.Persist(sink) // Persist also closes the sink.
	s.durable = err == nil
	return err
}

// Release implements raft.FSMSnapshot. Raft calls it after truncating the log by entry count.
func (s *ownSnapshot) Release() {
	s.FSMSnapshot.Release()
	if !s.durable {
		return
	}
	kept, err := s.n.snapshots.List()
	if err == nil && len(kept) > 0 {
		s.n.backlog.noteSnapshot(s.appliedBytes, kept[0])
		// Raft treats the snapshot that finished last as current, even if a newer snapshot from the leader was
		// installed in the meantime. In that case, ask for another snapshot.
		if _, at := s.n.logAndSnapshotEnds(); at.Index < kept[0].Index && kept[0].Index <= s.n.AppliedIndex() {
			s.n.backlog.markSnapshotLost()
		}
		err = s.n.trim(kept, s.sizes)
		s.n.eraser.signal()
	}
	if err != nil {
		s.n.log.Warn("old log entries could not be deleted; retrying after the next snapshot", "error", err)
	}
}

// trim deletes the log entries that are more than TrailingBytes behind the newest kept snapshot. It never deletes
// entries that follow the oldest kept snapshot. Startup falls back to that snapshot if the newest is damaged, and a
// follower may be installing it right now.
func (n *Node) trim(kept []*raft.SnapshotMeta, applied entrySizes) error {
	if n.cfg.TrailingBytes <= 0 {
		return nil
	}
	last := kept[0].Index
	var entry raft.Log
	for room := n.cfg.TrailingBytes; room >= 0; {
		last--
		if bytes, known := applied.sizeAt(last); known {
			room -= int64(bytes)
			continue
		}
		entry = raft.Log{Data: entry.Data[:0]}
		switch err := n.store.Peek(last, &entry); {
		case errors.Is(err, raft.ErrLogNotFound), n.ctx.Err() != nil:
			return nil
		case err != nil:
			return err
		}
		room -= entryWeight(&entry)
	}
	return n.entries.DeleteRange(0, min(last, kept[len(kept)-1].Index-1, n.lastDeletable()))
}
