package consensus

import (
	"testing"

	"github.com/hashicorp/raft"
)

// A disk image looks intact. Only the leader's records show that it is old, and entries can arrive before they do.
func TestNodeFollowsOnlyALeaderThatItHasAsked(t *testing.T) {
	n := &Node{Raft: new(raft.Raft), progress: &progressStore{}, firstReportsDone: make(chan struct{})}
	leader := raft.Server{Address: "leader"}

	n.checkedBy.Store(leader.Address, true)
	if n.mayFollow(leader, 2) == nil {
		t.Error("the node follows a leader before the others could answer")
	}

	close(n.firstReportsDone)
	if n.mayFollow(raft.Server{Address: "another"}, 2) == nil {
		t.Error("the node follows a leader that it has not asked")
	}
	if err := n.mayFollow(leader, 2); err != nil {
		t.Errorf("got %v after it has asked, want it to follow", err)
	}
}
