package consensus

import (
	"io"
	"slices"

	"github.com/hashicorp/raft"
)

// A leader sends the first snapshot of the list to a follower that is far behind, and tries the same one for ever. If that file is damaged,
// the follower never catches up; if a majority needs it, nothing is committed and no newer one is ever due.

// List implements raft.SnapshotStore. Once Raft runs, it gets only snapshots from which its log goes on. If the newest has gone bad, it is
// written anew from memory.
func (s installs) List() ([]*raft.SnapshotMeta, error) {
	if !s.n.runs() {
		return s.SnapshotStore.List()
	}
	_, newest := s.n.ends()
	all, err := s.SnapshotStore.List()
	if newest.Index > 0 && (len(all) == 0 || all[0].Index < newest.Index) {
		s.n.backlog.lose()
	}
	return slices.DeleteFunc(all, func(m *raft.SnapshotMeta) bool {
		return m.Index > newest.Index || m.Index < newest.Index && s.n.store.Peek(m.Index, new(raft.Log)) != nil
	}), err
}

// Open implements raft.SnapshotStore.
func (s installs) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, state, err := s.SnapshotStore.Open(id)
	if err != nil && s.n.runs() {
		s.n.backlog.lose()
	}
	return meta, state, err
}

func (n *Node) runs() bool {
	select {
	case <-n.running:
		return true
	default:
		return false
	}
}
