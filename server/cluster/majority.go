package cluster

import (
	"context"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// beginShrink takes the lock that allows one removal or demotion at a time, because two changes that are each safe may
// together leave no majority. The returned function releases the lock.
//
// beginShrink also waits until the whole log is applied. Otherwise an earlier attempt, whose response was lost, could
// take effect after this attempt has been refused.
func (n *Node) beginShrink(ctx context.Context, g *leadership) (end func(), err error) {
	if err := g.shrinkLock.Acquire(ctx, 1); err != nil {
		return nil, n.contextError(rpc.KindNoQuorum, "another node is being removed or demoted; try again")
	}
	if err := raftError(await(ctx, n.raft.Barrier(n.timing.Propose))); err != nil {
		g.shrinkLock.Release(1)
		return nil, err
	}
	return func() { g.shrinkLock.Release(1) }, nil
}

// prepareVoteRemoval returns an error if the cluster needs the named voter for its majority. If the voter is this
// leader, prepareVoteRemoval transfers leadership instead. The node keeps serving until the next leader removes or
// demotes it.
func (n *Node) prepareVoteRemoval(ctx context.Context, g *leadership, name, why string) error {
	s, ok := n.raftServer(name)
	if !ok || s.Suffrage != raft.Voter {
		return nil
	}
	if len(n.raft.Voters()) == 1 {
		return rpc.Errorf(rpc.KindRefused, "node %s is the only voter", name)
	}
	if err := n.checkRemovable(ctx, g, s); err != nil {
		return err
	}
	if name == n.name {
		return n.yieldLeadership(ctx, why)
	}
	return nil
}

// finishShrink removes or demotes the named node in Raft's configuration, as its committed record requires. A failure
// is only logged, because the record already makes the change final. This leader or the next one retries the update.
func (n *Node) finishShrink(ctx context.Context, g *leadership, name string) {
	record, _, _ := n.memberRecord(n.fsm.View(), name)
	if _, err := n.pruneRaftConfig(ctx, g, record); err != nil {
		n.log.Warn("the change of membership is recorded and will be finished later", "node", name, "error", err)
	}
}

// remainingVoters returns the voters other than s, and those among them that count toward a majority once s is gone. If
// s is in contact, only voters that last reported good health count. If s is out of contact, all of them count:
// removing s then costs the cluster nothing, and must stay possible while other voters are unhealthy.
func (n *Node) remainingVoters(g *leadership, s raft.Server) (all, counted []raft.Server) {
	needed, now := n.inContact(g, string(s.ID)), n.clock.Boot()
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, v := range n.raft.Voters() {
		if v.ID == s.ID {
			continue
		}
		all = append(all, v)
		c := g.members[string(v.ID)]
		well := c != nil && now-c.lastPollAt <= n.timing.Contact && c.report.Trouble == ""
		if string(v.ID) == n.nodeID {
			well = n.unhealthyReason() == ""
		}
		if well || !needed {
			counted = append(counted, v)
		}
	}
	return all, counted
}

// looksRemovable reports whether a majority of the voters would be healthy without s, judging by their last status
// reports. It makes no network calls.
func (n *Node) looksRemovable(g *leadership, s raft.Server) bool {
	all, counted := n.remainingVoters(g, s)
	return s.Suffrage != raft.Voter || len(counted) > len(all)/2
}

// checkMajority calls the nodes that will be voters after the change c, and returns an error unless a majority of them
// responds. Their status reports are not enough, because a dead node's last report stays valid for Timing.Contact.
func (n *Node) checkMajority(ctx context.Context, g *leadership, c configChange) error {
	if c.action == promote {
		voters := append(slices.Clone(n.raft.Voters()), c.server)
		return n.askMajority(ctx, g, voters, voters, "with node "+string(c.server.Address)+" as a voter")
	}
	if c.server.Suffrage != raft.Voter {
		return nil
	}
	all, counted := n.remainingVoters(g, c.server)
	return n.askMajority(ctx, g, all, counted, "without node "+string(c.server.Address))
}

// checkRemovable is like checkMajority, but checks an operator's request to remove or demote s before the record is
// written. Voters whose own removal or demotion is pending do not count.
func (n *Node) checkRemovable(ctx context.Context, g *leadership, s raft.Server) error {
	for !n.looksRemovable(g, s) && n.clock.Boot()-g.electedAt < n.timing.Contact/2 { // A new leader has no reports yet.
		if g.ctx.Err() != nil || !transport.Pause(ctx, rpc.RetryGap) {
			return rpc.Errorf(rpc.KindNotLeader, "node %s has not heard from the voters yet", n.name)
		}
	}
	all, counted := n.remainingVoters(g, s)
	for _, c := range planChanges(all, n.memberCache.All(n.fsm.View())) {
		counted = slices.DeleteFunc(counted, func(v raft.Server) bool { return v.ID == c.server.ID })
	}
	return n.askMajority(ctx, g, all, counted, "without node "+string(s.Address))
}

// askMajority calls the counted voters. It returns nil as soon as the responders are a majority of all the given
// voters.
func (n *Node) askMajority(ctx context.Context, g *leadership, all, counted []raft.Server, after string) error {
	ctx, cancel := context.WithTimeout(ctx, n.timing.Confirm)
	defer cancel()
	type reply struct {
		id raft.ServerID
		ok bool
	}
	replies := make(chan reply, len(counted))
	for _, s := range counted {
		go func() { replies <- reply{s.ID, n.followsLeader(ctx, g, s)} }()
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
		return rpc.Errorf(rpc.KindNotLeader, "node %s is no longer the leader", n.name)
	}
	var names []string
	for _, s := range missing {
		names = append(names, string(s.Address))
	}
	slices.Sort(names)
	return rpc.Errorf(rpc.KindRefused, "%s the cluster would have no majority: only %d of the remaining %d voters "+
		"would be healthy. Nothing was changed; first bring back or remove %s",
		after, len(all)-len(missing), len(all), strings.Join(names, ", "))
}

// followsLeader reports whether a member responds now and has seen no term later than g's.
func (n *Node) followsLeader(ctx context.Context, g *leadership, s raft.Server) bool {
	if string(s.ID) == n.nodeID {
		return true
	}
	answer, err := rpc.Call[termAnswer](ctx, n.transport, string(s.Address), methodTerm, empty{})
	return err == nil && answer.NodeID == string(s.ID) && answer.Term <= g.term
}

// IsMajority reports whether has is true of the names of most voters.
func (n *Node) IsMajority(has func(name string) bool) bool {
	voters, count := n.raft.Voters(), 0
	for _, s := range voters {
		if has(string(s.Address)) {
			count++
		}
	}
	return count > len(voters)/2
}
