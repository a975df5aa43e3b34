package consensus

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/storage"
)

// unparked is the log as it is read beside Raft: GetLog after storage.LogStore.Arm is not for it.
type unparked struct{ *storage.LogStore }

// GetLog implements raft.LogStore.
func (s unparked) GetLog(index uint64, log *raft.Log) error { return s.Peek(index, log) }

// parking is the log as Raft sees it: the cache over unparked, GetLog for what cannot be read, and no end of the log that
// can be cut off once it was applied.
type parking struct {
	*raft.LogCache
	n *Node
}

// GetLog implements raft.LogStore.
func (s parking) GetLog(index uint64, log *raft.Log) error {
	err := s.LogCache.GetLog(index, log)
	if err == nil || errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	return s.n.store.GetLog(index, log)
}

// StoreLogs implements raft.LogStore.
func (s parking) StoreLogs(logs []*raft.Log) error {
	if len(logs) > 0 {
		s.n.pace.stored.Store(logs[len(logs)-1].Index)
		s.n.pace.stirs.fire()
	}
	return s.LogCache.StoreLogs(logs)
}

// DeleteRange implements raft.LogStore. A leader that lacks what is applied here asks to cut it off; by Raft's rules there
// is none, as long as no majority forgot. This node then keeps what may be the only copy. Of an end that is older than a recovery
// nobody can say any more what was acknowledged.
func (s parking) DeleteRange(from, to uint64) error {
	first, err := s.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.LastIndex()
	if err != nil {
		return err
	}
	if to < last || from <= first && !s.n.followsSnapshot(from) {
		return s.LogCache.DeleteRange(from, to)
	}
	var end raft.Log
	if err := s.GetLog(last, &end); err != nil {
		return err
	}
	applied := s.n.memory.applied(s.n.fsm.View().Index())
	if isRecovered(end.Term, s.n.CurrentTerm()) {
		if applied, err = lastCommand(s, from, last); err != nil {
			return err
		}
	}
	if from <= applied {
		s.n.cfg.Quarantine(fmt.Sprintf("the leader lacks the entries %d to %d, which were acknowledged and are on this node: a majority has lost them", from, applied))
		return rpc.Errorf(rpc.KindQuarantined, "entries that were acknowledged are not cut off")
	}
	return s.LogCache.DeleteRange(from, to)
}

// followsSnapshot reports whether there is a snapshot and it ends before that entry.
func (n *Node) followsSnapshot(index uint64) bool {
	if !n.runs() {
		return false
	}
	_, snapshot := n.ends()
	return snapshot.Index > 0 && index > snapshot.Index
}

// lastCommand returns the index of the last command in a part of a log, 0 for none.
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
