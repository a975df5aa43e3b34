package consensus

import "github.com/hashicorp/raft"

// A candidate has no leader, but Raft may go on naming one. It notes the sender of a heartbeat that arrives just as the node stands for
// election, and forgets a leader only when the node changes its state. Until then it refuses every other candidate.

// LeaderName is the name of the node that leads as far as known here, or "".
func (n *Node) LeaderName() string {
	name, _ := n.LeaderWithID()
	if n.State() == raft.Candidate {
		return ""
	}
	return string(name)
}

// overlookFormerLeader changes a request for a vote so that a candidate judges it by term and log alone. Should the node have found a leader
// by the time that Raft reads it, the cost is an election.
func (n *Node) overlookFormerLeader(request any) {
	former, _ := n.LeaderWithID()
	if former == "" || n.State() != raft.Candidate {
		return
	}
	switch q := request.(type) {
	case *raft.RequestVoteRequest:
		q.LeadershipTransfer = true
	case *raft.RequestPreVoteRequest:
		q.Addr = []byte(former) // it has no such flag; Raft compares the address with its leader's, and goes by the id for the rest
	}
}
