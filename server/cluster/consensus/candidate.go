package consensus

import "github.com/hashicorp/raft"

// A candidate has no leader, but Raft may still report one. Raft records the sender of a heartbeat that arrives just as
// the node stands for election, and forgets a leader only when the node changes state. Until then, the node refuses to
// vote for any other candidate.

// LeaderName returns the name of the leader as known to this node, or "".
func (n *Node) LeaderName() string {
	name, _ := n.LeaderWithID()
	if n.State() == raft.Candidate {
		return ""
	}
	return string(name)
}

// ignoreFormerLeader modifies a vote request so that a candidate judges it only by term and log. If the node has found
// a leader by the time Raft reads the request, the cost is one election.
func (n *Node) ignoreFormerLeader(request any) {
	former, _ := n.LeaderWithID()
	if former == "" || n.State() != raft.Candidate {
		return
	}
	switch q := request.(type) {
	case *raft.RequestVoteRequest:
		q.LeadershipTransfer = true
	case *raft.RequestPreVoteRequest:
		// A pre-vote has no such flag. Raft compares this address with its leader's, and uses the id for everything
		// else.
		q.Addr = []byte(former)
	}
}
