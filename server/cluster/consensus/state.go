package consensus

import (
	"io"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// sealedOff is the state machine as Raft sees it: a quarantined one makes no snapshots, which would
// outlive the quarantine. It notes where configurations were committed.
type sealedOff struct {
	*fsm.FSM
	n         *Node
	snapshots raft.SnapshotStore
}

// Restore implements raft.FSM.
func (s sealedOff) Restore(from io.ReadCloser) error {
	if err := s.FSM.Restore(from); err != nil {
		return err
	}
	if kept, err := s.snapshots.List(); err == nil && len(kept) > 0 { // the newest first
		s.n.backlog.covered(s.n.backlog.applied.Load(), kept[0])
		s.n.formed.Store(max(s.n.formed.Load(), kept[0].ConfigurationIndex))
		end := logEnd{kept[0].Term, kept[0].Index}
		if _, offered := s.n.offered.Load(end); offered {
			s.n.dropSuperseded(end)
		}
	}
	return nil
}

// Snapshot implements raft.FSM.
func (s sealedOff) Snapshot() (raft.FSMSnapshot, error) {
	if why := s.n.cfg.Quarantined(); why != "" {
		return nil, rpc.Errorf(rpc.KindQuarantined, "no snapshot is made of a state that differs from the majority's: %s", why)
	}
	state, err := s.FSM.Snapshot()
	if err != nil {
		return nil, err
	}
	return &ownSnapshot{FSMSnapshot: state, n: s.n, applied: s.n.backlog.applied.Load(), sizes: s.n.sizes}, nil
}

// ApplyBatch implements raft.BatchingFSM.
func (s sealedOff) ApplyBatch(logs []*raft.Log) []any {
	var bytes int64
	s.n.pace.commits.fire()
	for _, l := range logs {
		bytes += weight(l)
		s.n.sizes.add(l)
		if l.Type == raft.LogConfiguration {
			s.n.formed.Store(l.Index)
		}
	}
	if hook := s.n.cfg.ApplyHook; hook != nil {
		for i, l := range logs {
			changed := *l
			hook(&changed)
			logs[i] = &changed
		}
	}
	epoch := s.View().Epoch()
	answers := s.FSM.ApplyBatch(logs)
	if s.View().Epoch() != epoch { // one small entry restored a backup, and a start would read all of that again
		bytes += s.n.backlog.state.Load()
	}
	s.n.backlog.add(bytes)
	return answers
}
