package consensus

import (
	"io"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// raftFSM is the state machine that Raft uses. It refuses to take snapshots while the node is quarantined: a restart
// ends the quarantine, and would load the wrong state from such a snapshot. raftFSM also records the index of each
// committed configuration.
type raftFSM struct {
	*fsm.FSM
	n         *Node
	snapshots raft.SnapshotStore
}

// Restore implements raft.FSM.
func (s raftFSM) Restore(from io.ReadCloser) error {
	var end logEnd
	kept, _ := s.snapshots.List() // The newest snapshot is first. The state can be restored without the list.
	if len(kept) > 0 {
		end = logEnd{kept[0].Term, kept[0].Index}
	}
	_, offered := s.n.offeredSnapshots.Load(end)
	if offered {
		s.n.restoredIndex.Store(end.Index)
	}

	if err := s.FSM.Restore(from); err != nil {
		return err
	}

	if len(kept) > 0 {
		s.n.backlog.noteSnapshot(s.n.backlog.appliedBytes.Load(), kept[0])
		s.n.configIndex.Store(max(s.n.configIndex.Load(), kept[0].ConfigurationIndex))
	}
	if offered {
		s.n.dropSuperseded(end)
	}
	s.n.eraser.signal()
	return nil
}

// Snapshot implements raft.FSM.
func (s raftFSM) Snapshot() (raft.FSMSnapshot, error) {
	if why := s.n.cfg.Quarantined(); why != "" {
		return nil, rpc.Errorf(rpc.KindQuarantined, "cannot take a snapshot, because this node's data differs from "+
			"the majority's data: %s", why)
	}
	state, err := s.FSM.Snapshot()
	if err != nil {
		return nil, err
	}
	return &ownSnapshot{FSMSnapshot: state, n: s.n, appliedBytes: s.n.backlog.appliedBytes.Load(), sizes: s.n.sizes},
		nil
}

// ApplyBatch implements raft.BatchingFSM.
func (s raftFSM) ApplyBatch(logs []*raft.Log) []any {
	var bytes int64
	s.n.signals.commits.fire()
	for _, l := range logs {
		s.n.cfg.Probe.Applying(l)
		bytes += entryWeight(l)
		s.n.sizes.add(l)
		if l.Type == raft.LogConfiguration {
			s.n.configIndex.Store(l.Index)
		}
	}
	if hook := s.n.cfg.ApplyHook; hook != nil {
		for i, l := range logs {
			changed := *l
			hook(&changed)
			logs[i] = &changed
		}
	}
	before := s.View()
	epoch, staged := before.Epoch(), before.StagedBytes()
	answers := s.FSM.ApplyBatch(logs)
	// The parts of an uploaded backup count when they leave the state, not when they arrive. A snapshot in between
	// would only write them again, and a start would read them from the snapshot instead of the log.
	bytes -= s.View().StagedBytes() - staged
	// One of the entries restored a backup. The entry is small, but replaying it at startup would read a whole state,
	// so count it with the size of a snapshot.
	if s.View().Epoch() != epoch {
		bytes += s.n.backlog.snapshotSize.Load()
	}
	s.n.backlog.add(bytes)
	if s.n.keepsDiscardedKeys() {
		s.n.eraser.signal()
	}
	return answers
}
