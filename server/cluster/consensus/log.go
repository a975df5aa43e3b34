package consensus

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/storage"
)

// peekingLog is the log store for readers outside Raft's goroutines. It reads with Peek, which returns errors. The
// store's own GetLog would block the goroutine on a failure (see storage.LogStore.Arm).
type peekingLog struct{ *storage.LogStore }

// GetLog implements raft.LogStore.
func (s peekingLog) GetLog(index uint64, log *raft.Log) error { return s.Peek(index, log) }

// raftLog is the log store that Raft uses: a cache on top of peekingLog. If a read fails, raftLog falls back to the
// store's GetLog, which blocks on a failure. Returning the error would make Raft panic. raftLog also refuses to
// truncate entries that were already applied.
type raftLog struct {
	*raft.LogCache
	n *Node
}

// GetLog implements raft.LogStore.
func (s raftLog) GetLog(index uint64, log *raft.Log) error {
	err := s.LogCache.GetLog(index, log)
	if err == nil || errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	return s.n.store.GetLog(index, log)
}

// StoreLogs implements raft.LogStore.
func (s raftLog) StoreLogs(logs []*raft.Log) error {
	if len(logs) > 0 {
		s.n.signals.lastStoredIndex.Store(logs[len(logs)-1].Index)
		s.n.signals.wakeups.fire()
	}
	return s.LogCache.StoreLogs(logs)
}

// DeleteRange implements raft.LogStore. It refuses to truncate entries that this node has applied, and quarantines the
// node instead. A leader asks for such a truncation only if a majority has lost data, so this node may hold the only
// copy.
//
// If the cluster was recovered (see Recover) after the last entry was written, it is unknown which entries were
// acknowledged. DeleteRange then refuses to truncate any command.
func (s raftLog) DeleteRange(from, to uint64) error {
	first, err := s.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.LastIndex()
	if err != nil {
		return err
	}
	if to < last {
		return s.LogCache.DeleteRange(from, min(to, s.n.lastDeletable()))
	}
	if from <= first && !s.n.followsSnapshot(from) {
		return s.LogCache.DeleteRange(from, to)
	}
	var end raft.Log
	if err := s.GetLog(last, &end); err != nil {
		return err
	}
	applied := s.n.progress.noteApplied(s.n.fsm.View().Index())
	if isRecovered(end.Term, s.n.CurrentTerm()) {
		if applied, err = lastCommand(s, from, last); err != nil {
			return err
		}
	}
	if from <= applied {
		s.n.cfg.Quarantine(fmt.Sprintf("the leader lacks the entries %d to %d, which were acknowledged and are on this node: a majority has lost them", from, applied))
		return rpc.Errorf(rpc.KindQuarantined, "the log was not truncated, because that would discard "+
			"acknowledged entries")
	}
	return s.LogCache.DeleteRange(from, to)
}

// followsSnapshot reports whether the node has a snapshot that ends before the given index.
func (n *Node) followsSnapshot(index uint64) bool {
	if !n.isRunning() {
		return false
	}
	_, snapshot := n.logAndSnapshotEnds()
	return snapshot.Index > 0 && index > snapshot.Index
}

// lastCommand returns the index of the last command entry in the range [from, to], or 0 if there is no command.
func lastCommand(log raft.LogStore, from, to uint64) (uint64, error) {
	for index := to; index >= from; index-- {
		var entry raft.Log
		if err := log.GetLog(index, &entry); err != nil {
			return 0, err
		}
		if entry.Type == raft.LogCommand {
			return index, nil
		}
	}
	return 0, nil
}
