package cluster

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// These RPC methods let operators change votes and leadership.
const (
	methodVote = "replica.vote" // member to leader: promote or demote a node
	methodLead = "replica.lead" // member to leader: transfer leadership
)

type voteRequest struct {
	Name string `cbor:"1,keyasint"`
	Vote bool   `cbor:"2,keyasint"`
}

type leadRequest struct {
	Name string `cbor:"1,keyasint"` // the node that should lead; "" for the most suitable node
	From string `cbor:"2,keyasint"` // the leader at the time of the request
}

// SetVote promotes or demotes the named member. A promoted member gets its vote as soon as it has caught up. A demoted
// member has no vote until it is promoted again.
func (n *Node) SetVote(ctx context.Context, name string, vote bool) (index uint64, err error) {
	return changeAtLeader(ctx, n, methodVote, voteRequest{name, vote}, n.serveVote)
}

func (n *Node) serveVote(ctx context.Context, q voteRequest) (uint64, error) {
	g, err := n.currentLeadership()
	if err != nil {
		return 0, err
	}
	end, err := n.beginShrink(ctx, g)
	if err != nil {
		return 0, err
	}
	defer end()
	v := n.fsm.View()
	record, revision, _ := n.memberRecord(v, q.Name)
	_, ok := n.raftServer(q.Name)
	if !ok || record.Removed {
		return 0, errNoMember(q.Name)
	}
	if record.Replica && q.Vote && record.Vote == membership.VoteAsConfigured {
		return 0, rpc.Errorf(rpc.KindRefused,
			"node %s is a replica: restart it without the 'replica' setting to give it a vote", q.Name)
	}
	event := "node.promoted"
	if !q.Vote && !record.Demoted {
		event = "node.demoted"
		if err := n.prepareVoteRemoval(ctx, g, q.Name, "this node is being demoted"); err != nil {
			return 0, err
		}
	}
	index := v.Index()
	if standby := q.Vote && record.Vote == membership.VoteTaken; standby || record.Demoted == q.Vote {
		if standby {
			record.Vote = membership.VoteGiven
		}
		record.Demoted = !q.Vote
		if index, err = n.writeNodeRecord(ctx, v, record, revision, event); err != nil {
			return 0, err
		}
	}
	n.finishShrink(ctx, g, q.Name)
	return index, nil
}

// TransferLeadership makes the named member the leader, or the most suitable other member if name is "". It returns the
// name of the new leader.
func (n *Node) TransferLeadership(ctx context.Context, name string) (leader string, err error) {
	return changeAtLeader(ctx, n, methodLead, leadRequest{name, n.raft.LeaderName()}, n.serveLead)
}

func (n *Node) serveLead(ctx context.Context, q leadRequest) (string, error) {
	g, err := n.currentLeadership()
	if err != nil {
		return "", err
	}
	// The transfer already happened, in an attempt whose response was lost.
	if q.Name == n.name || q.Name == "" && q.From != "" && q.From != n.name {
		return n.name, nil
	}
	to, err := n.chooseSuccessor(g, q.Name)
	for err != nil && n.clock.Boot()-g.electedAt <= n.timing.Contact && g.ctx.Err() == nil &&
		transport.Pause(ctx, rpc.RetryGap) {
		to, err = n.chooseSuccessor(g, q.Name) // Some members may not have had time to contact this new leader.
	}
	if err != nil {
		return "", err
	}
	n.log.Info("handing leadership over", "to", to.Address, "because", "an operator asks for it")
	if err := n.raft.Transfer(ctx, to); err != nil {
		return "", rpc.Errorf(rpc.KindNotLeader, "handing leadership over to node %s: %v", to.Address, err)
	}
	return n.awaitSuccessor(ctx, q.Name)
}

// awaitSuccessor returns the leader after a transfer. A transfer only starts an election, so a node other than the
// wanted one may win. The error then makes the caller repeat its request there.
func (n *Node) awaitSuccessor(ctx context.Context, wanted string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, n.timing.Propose)
	defer cancel()
	leader := n.raft.LeaderName()
	for leader == "" || leader == n.name {
		if !transport.Pause(ctx, rpc.RetryGap) {
			return "", rpc.Errorf(rpc.KindNotLeader, "no other node has taken over from node %s", n.name)
		}
		leader = n.raft.LeaderName()
	}
	if wanted != "" && leader != wanted {
		return "", rpc.Errorf(rpc.KindNotLeader, "node %s took over instead of node %s", leader, wanted)
	}
	return leader, nil
}

// chooseSuccessor returns the next leader: the named member, or the most suitable other member if name is "". It
// returns an error if that member cannot lead.
func (n *Node) chooseSuccessor(g *leadership, name string) (raft.Server, error) {
	if name == "" {
		s, ok := n.successor(g, n.clock.Boot())
		if !ok || n.cannotLeadReason(g, s) != "" {
			return s, rpc.Errorf(rpc.KindRefused, "no other node is eligible to lead now")
		}
		return s, nil
	}
	s, ok := n.raftServer(name)
	if !ok {
		return s, errNoMember(name)
	}
	if why := n.cannotLeadReason(g, s); why != "" {
		return s, rpc.Errorf(rpc.KindRefused, "node %s cannot lead: %s", name, why)
	}
	return s, nil
}

// cannotLeadReason returns the reason why a member should not lead, or "".
func (n *Node) cannotLeadReason(g *leadership, s raft.Server) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	c := g.members[string(s.ID)]
	switch {
	case s.Suffrage != raft.Voter:
		return "it has no vote"
	case c == nil || n.clock.Boot()-c.lastPollAt > n.timing.Contact:
		return "it is not responding"
	case c.report.Trouble != "":
		return c.report.Trouble
	case c.report.Sealed && !n.cfg.Opened.Sealed():
		return "it is sealed"
	}
	return ""
}

// yieldLeadership transfers leadership and returns KindNotLeader, which makes the caller retry at the next leader. It
// is used when this leader is asked to remove or demote itself.
func (n *Node) yieldLeadership(ctx context.Context, why string) error {
	select {
	case <-n.handOver(why):
	case <-ctx.Done():
	}
	return rpc.Errorf(rpc.KindNotLeader, "node %s must transfer leadership first", n.name)
}

// raftServer returns the named node's entry in Raft's configuration.
func (n *Node) raftServer(name string) (raft.Server, bool) {
	for _, s := range n.raft.Servers() {
		if string(s.Address) == name {
			return s, true
		}
	}
	return raft.Server{}, false
}

func errNoMember(name string) error {
	return rpc.Errorf(rpc.KindNotFound, "there is no node called %s", name)
}
