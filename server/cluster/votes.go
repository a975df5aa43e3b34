package cluster

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// Calls with which operators move votes and leadership. Leaders of the first release do not know them.
const (
	methodVote = "replica.vote" // member to leader: give or take a vote
	methodLead = "replica.lead" // member to leader: have another lead
)

type voteRequest struct {
	Name string `cbor:"1,keyasint"`
	Vote bool   `cbor:"2,keyasint"`
}

type leadRequest struct {
	Name string `cbor:"1,keyasint"` // the node that is to lead; "" for the fittest one
	From string `cbor:"2,keyasint"` // who led when it was asked for
}

// SetVote gives the member called name a vote, which it has as soon as it has caught up, or takes it until it is given again.
func (n *Node) SetVote(ctx context.Context, name string, vote bool) (index uint64, err error) {
	return changeAtLeader(ctx, n, methodVote, voteRequest{name, vote}, n.serveVote)
}

func (n *Node) serveVote(ctx context.Context, q voteRequest) (uint64, error) {
	g, err := n.leading()
	if err != nil {
		return 0, err
	}
	end, err := n.beginShrink(ctx, g)
	if err != nil {
		return 0, err
	}
	defer end()
	v := n.fsm.View()
	record, revision, _ := n.member(v, q.Name)
	_, ok := n.server(q.Name)
	if !ok || record.Removed {
		return 0, errNoMember(q.Name)
	}
	if record.Replica && q.Vote {
		return 0, rpc.Errorf(rpc.KindRefused, "node %s is a replica: restart it without the setting replica to give it a vote", q.Name)
	}
	event := "node.promoted"
	if !q.Vote && !record.Demoted {
		event = "node.demoted"
		if err := n.mayLoseVote(ctx, g, q.Name, "this node is being demoted"); err != nil {
			return 0, err
		}
	}
	index := v.Index()
	if record.Demoted == q.Vote {
		record.Demoted = !q.Vote
		if index, err = n.write(ctx, v, record, revision, event); err != nil {
			return 0, err
		}
	}
	n.finishShrink(ctx, g, q.Name)
	return index, nil
}

// Lead has the member called name lead, or with "" the fittest other one, and returns who leads then.
func (n *Node) TransferLeadership(ctx context.Context, name string) (leader string, err error) {
	return changeAtLeader(ctx, n, methodLead, leadRequest{name, n.raft.LeaderName()}, n.serveLead)
}

func (n *Node) serveLead(ctx context.Context, q leadRequest) (string, error) {
	g, err := n.leading()
	if err != nil {
		return "", err
	}
	if q.Name == n.name || q.Name == "" && q.From != "" && q.From != n.name { // as asked for, by an attempt whose answer was lost
		return n.name, nil
	}
	to, err := n.fitSuccessor(g, q.Name)
	for err != nil && n.clock.Boot()-g.since <= n.timing.Contact && g.ctx.Err() == nil && transport.Pause(ctx, rpc.RetryGap) {
		to, err = n.fitSuccessor(g, q.Name) // not everybody had the time to be heard of in this leadership
	}
	if err != nil {
		return "", err
	}
	n.log.Info("handing leadership over", "to", to.Address, "because", "an operator asks for it")
	if err := n.raft.Transfer(ctx, to); err != nil {
		return "", rpc.Errorf(rpc.KindNotLeader, "handing leadership over to node %s: %v", to.Address, err)
	}
	return string(to.Address), nil
}

// fitSuccessor returns who can lead next: the member called name, or with "" the fittest other one.
func (n *Node) fitSuccessor(g *leadership, name string) (raft.Server, error) {
	if name == "" {
		s, ok := n.successor(g, n.clock.Boot())
		if !ok || n.unfitToLead(g, s) != "" {
			return s, rpc.Errorf(rpc.KindRefused, "no other node is fit to lead now")
		}
		return s, nil
	}
	s, ok := n.server(name)
	if !ok {
		return s, errNoMember(name)
	}
	if why := n.unfitToLead(g, s); why != "" {
		return s, rpc.Errorf(rpc.KindRefused, "node %s cannot lead: %s", name, why)
	}
	return s, nil
}

// unfitToLead says why a member should not lead, or "".
func (n *Node) unfitToLead(g *leadership, s raft.Server) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	c := g.members[string(s.ID)]
	switch {
	case s.Suffrage != raft.Voter:
		return "it has no vote"
	case c == nil || n.clock.Boot()-c.last > n.timing.Contact:
		return "it is not heard of"
	case c.report.Trouble != "":
		return c.report.Trouble
	case c.report.Sealed && !n.cfg.Opened.Sealed():
		return "it is sealed"
	}
	return ""
}

// yield hands leadership over, for the next leader to do what this one was asked for and cannot do to itself.
func (n *Node) yield(ctx context.Context, why string) error {
	select {
	case <-n.handOver(why):
	case <-ctx.Done():
	}
	return rpc.Errorf(rpc.KindNotLeader, "node %s hands leadership over first", n.name)
}

// server returns the place that the node called name has in Raft's configuration.
func (n *Node) server(name string) (raft.Server, bool) {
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
