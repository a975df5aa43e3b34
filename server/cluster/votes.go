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
func (r *Replica) SetVote(ctx context.Context, name string, vote bool) (index uint64, err error) {
	return changeAtLeader(ctx, r, methodVote, voteRequest{name, vote}, r.serveVote)
}

func (r *Replica) serveVote(ctx context.Context, q voteRequest) (uint64, error) {
	g, err := r.leading()
	if err != nil {
		return 0, err
	}
	end, err := r.beginShrink(ctx, g)
	if err != nil {
		return 0, err
	}
	defer end()
	v := r.fsm.View()
	n, revision, _ := r.member(v, q.Name)
	_, ok := r.server(q.Name)
	if !ok || n.Removed {
		return 0, errNoMember(q.Name)
	}
	if n.Replica && q.Vote {
		return 0, rpc.Errorf(rpc.KindRefused, "node %s is a replica: restart it without the setting replica to give it a vote", q.Name)
	}
	event := "node.promoted"
	if !q.Vote && !n.Demoted {
		event = "node.demoted"
		if err := r.mayLoseVote(ctx, g, q.Name, "this node is being demoted"); err != nil {
			return 0, err
		}
	}
	index := v.Index()
	if n.Demoted == q.Vote {
		n.Demoted = !q.Vote
		if index, err = r.write(ctx, v, n, revision, event); err != nil {
			return 0, err
		}
	}
	r.finishShrink(ctx, g, q.Name)
	return index, nil
}

// Lead has the member called name lead, or with "" the fittest other one, and returns who leads then.
func (r *Replica) Lead(ctx context.Context, name string) (leader string, err error) {
	return changeAtLeader(ctx, r, methodLead, leadRequest{name, r.raft.LeaderName()}, r.serveLead)
}

func (r *Replica) serveLead(ctx context.Context, q leadRequest) (string, error) {
	g, err := r.leading()
	if err != nil {
		return "", err
	}
	if q.Name == r.name || q.Name == "" && q.From != "" && q.From != r.name { // as asked for, by an attempt whose answer was lost
		return r.name, nil
	}
	to, err := r.fitSuccessor(g, q.Name)
	for err != nil && r.clock.Boot()-g.since <= r.timing.Contact && g.ctx.Err() == nil && transport.Pause(ctx, rpc.RetryGap) {
		to, err = r.fitSuccessor(g, q.Name) // not everybody had the time to be heard of in this leadership
	}
	if err != nil {
		return "", err
	}
	r.log.Info("handing leadership over", "to", to.Address, "because", "an operator asks for it")
	if err := r.raft.Transfer(ctx, to); err != nil {
		return "", rpc.Errorf(rpc.KindNotLeader, "handing leadership over to node %s: %v", to.Address, err)
	}
	return string(to.Address), nil
}

// fitSuccessor returns who can lead next: the member called name, or with "" the fittest other one.
func (r *Replica) fitSuccessor(g *leadership, name string) (raft.Server, error) {
	if name == "" {
		s, ok := r.successor(g, r.clock.Boot())
		if !ok || r.unfitToLead(g, s) != "" {
			return s, rpc.Errorf(rpc.KindRefused, "no other node is fit to lead now")
		}
		return s, nil
	}
	s, ok := r.server(name)
	if !ok {
		return s, errNoMember(name)
	}
	if why := r.unfitToLead(g, s); why != "" {
		return s, rpc.Errorf(rpc.KindRefused, "node %s cannot lead: %s", name, why)
	}
	return s, nil
}

// unfitToLead says why a member should not lead, or "".
func (r *Replica) unfitToLead(g *leadership, s raft.Server) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	c := g.members[string(s.ID)]
	switch {
	case s.Suffrage != raft.Voter:
		return "it has no vote"
	case c == nil || r.clock.Boot()-c.last > r.timing.Contact:
		return "it is not heard of"
	case c.report.Trouble != "":
		return c.report.Trouble
	case c.report.Sealed && !r.cfg.Opened.Sealed():
		return "it is sealed"
	}
	return ""
}

// yield hands leadership over, for the next leader to do what this one was asked for and cannot do to itself.
func (r *Replica) yield(ctx context.Context, why string) error {
	select {
	case <-r.handOver(why):
	case <-ctx.Done():
	}
	return rpc.Errorf(rpc.KindNotLeader, "node %s hands leadership over first", r.name)
}

// server returns the place that the node called name has in Raft's configuration.
func (r *Replica) server(name string) (raft.Server, bool) {
	for _, s := range r.raft.Servers() {
		if string(s.Address) == name {
			return s, true
		}
	}
	return raft.Server{}, false
}

func errNoMember(name string) error {
	return rpc.Errorf(rpc.KindNotFound, "there is no node called %s", name)
}
