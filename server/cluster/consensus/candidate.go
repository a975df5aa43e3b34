package consensus

import (
	"slices"

	"github.com/hashicorp/raft"
)

// A candidate has no leader, but Raft may still report one. This happens if the candidate is sent a snapshot, or any
// request of its term after it was told to take over. Raft records the sender as the leader, and forgets it only at the
// node's next change of state. Until then, the node refuses to vote for any other candidate.

// LeaderName returns the name of the leader as known to this node, or "".
func (n *Node) LeaderName() string {
	name, _ := n.LeaderWithID()
	if n.State() == raft.Candidate {
		return ""
	}
	// A node without its log has no timeouts, so its Raft never forgets a leader.
	if n.LogLost() && n.LeaderSilence() > 2*n.cfg.Raft.HeartbeatTimeout {
		return ""
	}
	return string(name)
}

// ignoreFormerLeader works around a flaw in Raft: a candidate that still remembers a leader refuses to vote. The
// function modifies the incoming vote request so that Raft judges it only by term and log. If the node has found a real
// leader by the time Raft reads the request, the worst result is one unnecessary election.
func (n *Node) ignoreFormerLeader(request any) {
	former, _ := n.LeaderWithID()
	if former == "" || n.State() != raft.Candidate {
		return
	}
	switch q := request.(type) {
	case *raft.RequestVoteRequest:
		q.LeadershipTransfer = true
	case *raft.RequestPreVoteRequest:
		// A pre-vote has no LeadershipTransfer flag, so pretend that the request comes from the remembered leader. Raft
		// uses Addr only for that comparison, and the id for everything else.
		q.Addr = []byte(former)
	}
}

// isVoter reports whether the node with that id is a voter in the latest configuration that this node knows.
func (n *Node) isVoter(id raft.ServerID) bool {
	return slices.ContainsFunc(n.Voters(), func(s raft.Server) bool { return s.ID == id })
}

// vouchFor works around another flaw: Raft refuses a candidate that is no voter in this node's configuration, even if
// the candidate has a later log and so a later configuration. If the candidate needs this vote, nobody is ever elected,
// and this node never learns better. The request therefore gets the id of a known voter. Raft uses the id only for that
// check, and stores the vote under the candidate's name.
func (n *Node) vouchFor(candidate *raft.RPCHeader, log logEnd) {
	if voters := n.Voters(); len(voters) > 0 && !n.isVoter(raft.ServerID(candidate.ID)) && n.end().before(log) {
		candidate.ID = []byte(voters[0].ID)
	}
}
