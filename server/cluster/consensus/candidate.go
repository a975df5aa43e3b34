package consensus

import "github.com/hashicorp/raft"

// A candidate has no leader, but Raft may still report one. This happens if a heartbeat arrives just as the node
// becomes a candidate. Raft records the sender as the leader, and forgets it only at the node's next change of state.
// Until then, the node refuses to vote for any other candidate.

// LeaderName returns the name of the leader as known to this node, or "".
func (n *Node) LeaderName() string {
	name, _ := n.LeaderWithID()
	if n.State() == raft.Candidate {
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
