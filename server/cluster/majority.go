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
func (n *Node) beginShrink(ctx context.Context, g *leadership) (end func(), err error) {
	if err := g.shrinking.Acquire(ctx, 1); err != nil {
		return nil, n.contextError(rpc.KindNoQuorum, "another node is being removed or demoted; try again")
	}
	if err := raftError(await(ctx, n.raft.Barrier(n.timing.Propose))); err != nil {
		g.shrinking.Release(1)
		return nil, err
	}
	return func() { g.shrinking.Release(1) }, nil
}

// mayLoseVote refuses to take out a voter that the cluster needs. A leader that is to go hands over instead, and
// serves until its successor takes it out.
func (n *Node) mayLoseVote(ctx context.Context, g *leadership, name, why string) error {
	s, ok := n.server(name)
	if !ok || s.Suffrage != raft.Voter {
		return nil
	}
	if len(n.raft.Voters()) == 1 {
		return rpc.Errorf(rpc.KindRefused, "node %s is the only voter", name)
	}
	if err := n.sparable(ctx, g, s); err != nil {
		return err
	}
	if name == n.name {
		return n.yield(ctx, why)
	}
	return nil
}

// finishShrink takes the step in Raft's configuration that a committed record calls for. The record is the change, so
// a failure here is not the caller's: this leader or the next one repeats the step.
func (n *Node) finishShrink(ctx context.Context, g *leadership, name string) {
	record, _, _ := n.member(n.fsm.View(), name)
	if _, err := n.amend(ctx, g, record); err != nil {
		n.log.Warn("the change of membership is recorded and will be finished later", "node", name, "error", err)
	}
}

// remaining returns the voters other than s, and those of them that count towards a majority without s. If s is in
// contact, only voters that last reported good health count. Otherwise all do: s is part of no majority, and
// removing it must stay possible while others are ill.
func (n *Node) remaining(g *leadership, s raft.Server) (all, counted []raft.Server) {
	needed, now := n.inContact(g, string(s.ID)), n.clock.Boot()
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, v := range n.raft.Voters() {
		if v.ID == s.ID {
			continue
		}
		all = append(all, v)
		c := g.members[string(v.ID)]
		well := c != nil && now-c.last <= n.timing.Contact && c.report.Trouble == ""
		if string(v.ID) == n.nodeID {
			well = n.unhealthyReason() == ""
		}
		if well || !needed {
			counted = append(counted, v)
		}
	}
	return all, counted
}

// looksSparable reports whether the members' last reports promise a majority without s. It asks nobody.
func (n *Node) looksSparable(g *leadership, s raft.Server) bool {
	all, counted := n.remaining(g, s)
	return s.Suffrage != raft.Voter || len(counted) > len(all)/2
}

// keepsMajority refuses a step unless a majority of the voters that it leaves answers now. Reports are not enough:
// the last one of a node that has died is good for the contact time.
func (n *Node) keepsMajority(ctx context.Context, g *leadership, c change) error {
	if c.deed == promote {
		voters := append(slices.Clone(n.raft.Voters()), c.server)
		return n.askMajority(ctx, g, voters, voters, "with node "+string(c.server.Address)+" as a voter")
	}
	if c.server.Suffrage != raft.Voter {
		return nil
	}
	all, counted := n.remaining(g, c.server)
	return n.askMajority(ctx, g, all, counted, "without node "+string(c.server.Address))
}

// sparable is keepsMajority for an operator's order to take out s, before its record is written. Voters that are on
// their way out themselves do not count.
func (n *Node) sparable(ctx context.Context, g *leadership, s raft.Server) error {
	for !n.looksSparable(g, s) && n.clock.Boot()-g.since < n.timing.Contact/2 { // a new leader has no reports yet
		if g.ctx.Err() != nil || !transport.Pause(ctx, rpc.RetryGap) {
			return rpc.Errorf(rpc.KindNotLeader, "node %s has not heard from the voters yet", n.name)
		}
	}
	all, counted := n.remaining(g, s)
	for _, c := range plan(all, g.roster.All(n.fsm.View())) {
		counted = slices.DeleteFunc(counted, func(v raft.Server) bool { return v.ID == c.server.ID })
	}
	return n.askMajority(ctx, g, all, counted, "without node "+string(s.Address))
}

// askMajority calls the counted voters and returns nil as soon as a majority of all has answered.
func (n *Node) askMajority(ctx context.Context, g *leadership, all, counted []raft.Server, after string) error {
	ctx, cancel := context.WithTimeout(ctx, n.timing.Confirm)
	defer cancel()
	type reply struct {
		id raft.ServerID
		ok bool
	}
	replies := make(chan reply, len(counted))
	for _, s := range counted {
		go func() { replies <- reply{s.ID, n.follows(ctx, g, s)} }()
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
	if !n.stillLeads(g) {
		return rpc.Errorf(rpc.KindNotLeader, "node %s no longer leads", n.name)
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
func (n *Node) follows(ctx context.Context, g *leadership, s raft.Server) bool {
	if string(s.ID) == n.nodeID {
		return true
	}
	answer, err := rpc.Call[termAnswer](ctx, n.transport, string(s.Address), methodTerm, empty{})
	return err == nil && answer.NodeID == string(s.ID) && answer.Term <= g.term
}
