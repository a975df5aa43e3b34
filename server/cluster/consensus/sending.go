package consensus

import (
	"io"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// A leader sends the first snapshot in the list to a follower that is far behind, and retries the same snapshot
// forever. If that file is damaged, the follower never catches up. If the quorum needs that follower, nothing is
// committed, so no newer snapshot ever becomes due.

// List implements raft.SnapshotStore. Once Raft is running, List omits a snapshot if the log lacks the entries after
// it, because a follower could not catch up from there. If the newest snapshot is damaged, List asks for a new one to
// be written from the in-memory state.
func (s inspectingStore) List() ([]*raft.SnapshotMeta, error) {
	if !s.n.isRunning() {
		return s.SnapshotStore.List()
	}
	_, newest := s.n.logAndSnapshotEnds()
	all, err := s.SnapshotStore.List()
	if newest.Index > 0 && (len(all) == 0 || all[0].Index < newest.Index) {
		s.n.backlog.markSnapshotLost()
	}
	all = slices.DeleteFunc(all, func(m *raft.SnapshotMeta) bool {
		return m.Index > newest.Index || m.Index < newest.Index && s.n.store.Peek(m.Index, new(raft.Log)) != nil
	})
	if err != nil || len(all) == 0 {
		time.Sleep(emptyRoundPause)
	}
	return all, err
}

// Open implements raft.SnapshotStore.
func (s inspectingStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, state, err := s.SnapshotStore.Open(id)
	if err != nil && s.n.isRunning() {
		s.n.backlog.markSnapshotLost()
		time.Sleep(emptyRoundPause)
	}
	return meta, state, err
}

func (n *Node) isRunning() bool {
	select {
	case <-n.running:
		return true
	default:
		return false
	}
}
