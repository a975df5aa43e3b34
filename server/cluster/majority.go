package cluster

import (
	"context"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// beginShrink serializes removals and demotions: two that each leave a majority may leave none together. It also waits
// until the log is applied, so that an earlier attempt whose answer was lost cannot take effect after a refusal.
func (r *Replica) beginShrink(ctx context.Context, g *leadership) (end func(), err error) {
	if err := g.shrinking.Acquire(ctx, 1); err != nil {
		return nil, r.contextError(rpc.KindNoQuorum, "another node is being removed or demoted; try again")
	}
	if err := raftError(await(ctx, r.raft.Barrier(r.timing.Propose))); err != nil {
		g.shrinking.Release(1)
		return nil, err
	}
	return func() { g.shrinking.Release(1) }, nil
}

// mayLoseVote refuses to take out a voter that the cluster needs. A leader that is to go hands over instead, and
// serves until its successor takes it out.
func (r *Replica) mayLoseVote(ctx context.Context, g *leadership, name, why string) error {
	s, ok := r.server(name)
	if !ok || s.Suffrage != raft.Voter {
		return nil
	}
	if len(r.raft.Voters()) == 1 {
		return rpc.Errorf(rpc.KindRefused, "node %s is the only voter", name)
	}
	if err := r.sparable(ctx, g, s); err != nil {
		return err
	}
	if name == r.name {
		return r.yield(ctx, why)
	}
	return nil
}

// finishShrink takes the step in Raft's configuration that a committed record calls for. The record is the change, so
// a failure here is not the caller's: this leader or the next one repeats the step.
func (r *Replica) finishShrink(ctx context.Context, g *leadership, name string) {
	n, _, _ := r.member(r.fsm.View(), name)
	if _, err := r.amend(ctx, g, n); err != nil {
		r.log.Warn("the change of membership is recorded and will be finished later", "node", name, "error", err)
	}
}

// remaining returns the voters other than s, and those of them that count towards a majority without s. If s is in
// contact, only voters that last reported good health count. Otherwise all do: s is part of no majority, and
// removing it must stay possible while others are ill.
func (r *Replica) remaining(g *leadership, s raft.Server) (all, counted []raft.Server) {
	needed, now := r.inContact(g, string(s.ID)), r.clock.Boot()
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, v := range r.raft.Voters() {
		if v.ID == s.ID {
			continue
		}
		all = append(all, v)
		c := g.members[string(v.ID)]
		well := c != nil && now-c.last <= r.timing.Contact && c.report.Trouble == ""
		if string(v.ID) == r.nodeID {
			well = r.illness() == ""
		}
		if well || !needed {
			counted = append(counted, v)
		}
	}
	return all, counted
}

// looksSparable reports whether the members' last reports promise a majority without s. It asks nobody.
func (r *Replica) looksSparable(g *leadership, s raft.Server) bool {
	all, counted := r.remaining(g, s)
	return s.Suffrage != raft.Voter || len(counted) > len(all)/2
}

// keepsMajority refuses a step unless a majority of the voters that it leaves answers now. Reports are not enough:
// the last one of a node that has died is good for the contact time.
func (r *Replica) keepsMajority(ctx context.Context, g *leadership, c change) error {
	if c.deed == promote {
		voters := append(slices.Clone(r.raft.Voters()), c.server)
		return r.askMajority(ctx, g, voters, voters, "with node "+string(c.server.Address)+" as a voter")
	}
	if c.server.Suffrage != raft.Voter {
		return nil
	}
	all, counted := r.remaining(g, c.server)
	return r.askMajority(ctx, g, all, counted, "without node "+string(c.server.Address))
}

// sparable is keepsMajority for an operator's order to take out s, before its record is written. Voters that are on
// their way out themselves do not count.
func (r *Replica) sparable(ctx context.Context, g *leadership, s raft.Server) error {
	for !r.looksSparable(g, s) && r.clock.Boot()-g.since < r.timing.Contact/2 { // a new leader has no reports yet
		if g.ctx.Err() != nil || !transport.Pause(ctx, rpc.RetryGap) {
			return rpc.Errorf(rpc.KindNotLeader, "node %s has not heard from the voters yet", r.name)
		}
	}
	all, counted := r.remaining(g, s)
	for _, c := range plan(all, g.roster.All(r.fsm.View())) {
		counted = slices.DeleteFunc(counted, func(v raft.Server) bool { return v.ID == c.server.ID })
	}
	return r.askMajority(ctx, g, all, counted, "without node "+string(s.Address))
}

// askMajority calls the counted voters and returns nil as soon as a majority of all has answered.
func (r *Replica) askMajority(ctx context.Context, g *leadership, all, counted []raft.Server, after string) error {
	ctx, cancel := context.WithTimeout(ctx, r.timing.Confirm)
	defer cancel()
	type reply struct {
		id raft.ServerID
		ok bool
	}
	replies := make(chan reply, len(counted))
	for _, s := range counted {
		go func() { replies <- reply{s.ID, r.follows(ctx, g, s)} }()
	}
	missing := slices.Clone(all)
	for range counted {
		if got := <-replies; got.ok {
			missing = slices.DeleteFunc(missing, func(s raft.Server) bool { return s.ID == got.id })
		}
		if len(all)-len(missing) > len(all)/2 {
			return nil
		}
	}
	if !r.stillLeads(g) {
		return rpc.Errorf(rpc.KindNotLeader, "node %s no longer leads", r.name)
	}
	var names []string
	for _, s := range missing {
		names = append(names, string(s.Address))
	}
	slices.Sort(names)
	return rpc.Errorf(rpc.KindRefused, "%s the cluster would have no majority: only %d of the remaining %d "+
		"voters would be up and well. Nothing was changed; first bring back or remove %s",
		after, len(all)-len(missing), len(all), strings.Join(names, ", "))
}

// follows reports whether a member answers now and knows of no later leader.
func (r *Replica) follows(ctx context.Context, g *leadership, s raft.Server) bool {
	if string(s.ID) == r.nodeID {
		return true
	}
	answer, err := rpc.Call[termAnswer](ctx, r.transport, string(s.Address), methodTerm, empty{})
	return err == nil && answer.NodeID == string(s.ID) && answer.Term <= g.term
}
