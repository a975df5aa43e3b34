package consensus

import (
	"errors"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/transport"
)

// Raft counts entries, to take a snapshot and to cut the log behind it. But an entry has anything from a dozen bytes to 256 KiB, and
// disk space and the time of a start go by bytes. So bytes are counted here as well, and whichever limit comes first applies.

// stateShare keeps a large state from being written all the time: a snapshot is due by bytes only after this fraction of the last one's size.
const stateShare = 8

// entryCost is what an entry counts beside its data. A start reads many small entries much more slowly than the same bytes in few.
const entryCost = 512

func weight(l *raft.Log) int64 { return int64(len(l.Data)) + entryCost }

// backlog is what a start would have to apply on top of the newest snapshot.
type backlog struct {
	least int64         // Config.SnapshotBytes
	wake  chan struct{} // capacity 1: a snapshot may be due

	applied atomic.Int64 // bytes of entries since the node started
	saved   atomic.Int64 // how many of them the newest snapshot covers
	state   atomic.Int64 // bytes of that snapshot
	lost    atomic.Bool  // that snapshot cannot be read, or Raft does not go on from it
}

func (b *backlog) add(bytes int64) {
	if b.applied.Add(bytes); b.due() {
		select {
		case b.wake <- struct{}{}:
		default:
		}
	}
}

func (b *backlog) lose() {
	b.lost.Store(true)
	b.add(0)
}

func (b *backlog) due() bool {
	return b.lost.Load() || b.least > 0 && b.applied.Load()-b.saved.Load() >= max(b.least, b.state.Load()/stateShare)
}

// covered notes a snapshot that was begun when so many bytes were applied.
func (b *backlog) covered(applied int64, by *raft.SnapshotMeta) {
	b.state.Store(by.Size)
	b.saved.Store(applied)
	b.lost.Store(false)
}

// sizesKept is more than Raft keeps of entries by default.
const sizesKept = 1 << 18

// sizes are those of the entries that were applied last, so that the log need not be read to weigh it. Only the goroutine that applies adds
// to them; a copy stays as it is.
type sizes struct {
	first uint64 // index
	bytes []uint32
}

func (s *sizes) add(l *raft.Log) {
	if l.Index != s.first+uint64(len(s.bytes)) { // a new leader's first entry, or a snapshot, lies between
		*s = sizes{first: l.Index}
	}
	if s.bytes = append(s.bytes, uint32(weight(l))); len(s.bytes) > sizesKept {
		s.first, s.bytes = s.first+1, s.bytes[1:]
	}
}

func (s sizes) of(index uint64) (bytes int, known bool) {
	if index < s.first || index-s.first >= uint64(len(s.bytes)) {
		return 0, false
	}
	return int(s.bytes[index-s.first]), true
}

// snapshotWhenDue takes the snapshots that are due by bytes, until the node closes.
func (n *Node) snapshotWhenDue() {
	for {
		select {
		case <-n.backlog.wake:
		case <-n.ctx.Done():
			return
		}
		for n.ctx.Err() == nil && n.backlog.due() && n.Snapshot().Error() != nil { // Raft has logged why
			transport.Pause(n.ctx, n.cfg.Raft.SnapshotInterval)
		}
	}
}

// ownSnapshot is a snapshot that this node takes, for whatever reason.
type ownSnapshot struct {
	raft.FSMSnapshot
	n       *Node
	applied int64 // of the backlog when it was begun
	sizes   sizes
	durable bool
}

// Persist implements raft.FSMSnapshot.
func (s *ownSnapshot) Persist(sink raft.SnapshotSink) error {
	err := s.FSMSnapshot.Persist(sink) // which closes the sink
	s.durable = err == nil
	return err
}

// Release implements raft.FSMSnapshot. Raft calls it after it has cut the log by entries.
func (s *ownSnapshot) Release() {
	s.FSMSnapshot.Release()
	if !s.durable {
		return
	}
	kept, err := s.n.kept.List()
	if err == nil && len(kept) > 0 {
		s.n.backlog.covered(s.applied, kept[0])
		// Raft goes on from the snapshot that was finished last, even if a leader's later one was installed meanwhile.
		if _, at := s.n.ends(); at.Index < kept[0].Index && kept[0].Index <= s.n.AppliedIndex() {
			s.n.backlog.lose()
		}
		err = s.n.trim(kept, s.sizes)
	}
	if err != nil {
		s.n.log.Warn("old log entries could not be deleted; it is tried again after the next snapshot", "error", err)
	}
}

// trim deletes the entries that lie more than TrailingBytes behind the newest of the kept snapshots. Those from the oldest one on stay: a start
// falls back to it when the newest is damaged, and a follower may just be installing it.
func (n *Node) trim(kept []*raft.SnapshotMeta, applied sizes) error {
	if n.cfg.TrailingBytes <= 0 {
		return nil
	}
	last := kept[0].Index
	var entry raft.Log
	for room := n.cfg.TrailingBytes; room >= 0; {
		last--
		if bytes, known := applied.of(last); known {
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
		room -= weight(&entry)
	}
	return n.entries.DeleteRange(0, min(last, kept[len(kept)-1].Index-1))
}
