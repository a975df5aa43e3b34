package cluster

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// Switchover records that nodes of the given site are to have all votes. The leader, or any later one, then promotes
// them and demotes the others.
func (n *Node) Switchover(ctx context.Context, site string) (index uint64, err error) {
	return changeAtLeader(ctx, n, methodSwitchover, site, n.serveSwitchover)
}

func (n *Node) serveSwitchover(ctx context.Context, site string) (uint64, error) {
	g, err := n.currentLeadership()
	if err != nil {
		return 0, err
	}
	end, err := n.beginShrink(ctx, g)
	if err != nil {
		return 0, err
	}
	defer end()
	// The leader hears only with a node's next poll that it has joined, or was unsealed.
	for patience := n.clock.Boot() + n.timing.Propose/2; ; {
		v := n.fsm.View()
		if err := checkSite(v, site); err != nil {
			return 0, err
		}
		voters, err := n.votersAt(ctx, g, site, membership.All(v))
		if err == nil {
			return n.changeSites(ctx, membership.Switchover(v, voters, n.LogNow()))
		}
		if n.clock.Boot() > patience || !transport.Pause(ctx, n.timing.LeaderTick) {
			return 0, err
		}
	}
}

// votersAt returns the nodes that get the votes in a switchover, or the reason why the site is not ready for them.
func (n *Node) votersAt(ctx context.Context, g *leadership, site string, records map[string]membership.Node) (
	[]string, error) {
	ctx, cancel := context.WithTimeout(ctx, n.timing.Confirm)
	defer cancel()
	members := slices.DeleteFunc(n.membersSeen(g), func(m Member) bool {
		return m.Site != site || records[m.Name].Removed
	})
	// A dead node's last report looks fresh for a while, so each is asked.
	responds := forEach(members, func(m Member) bool {
		return n.followsLeader(ctx, g, raft.Server{ID: raft.ServerID(m.ID), Address: raft.ServerAddress(m.Name)})
	})
	var ready, problems []string
	for i, m := range members {
		switch {
		case !responds[i]:
			problems = append(problems, m.Name+" does not respond")
		case !m.Healthy:
			problems = append(problems, m.Name+": "+m.Trouble)
		case m.Sealed:
			problems = append(problems, m.Name+" is sealed")
		default:
			ready = append(ready, m.Name)
		}
	}
	for name, record := range records {
		if record.Site == site && record.LeftBehind && !record.Removed {
			problems = append(problems, name+" has not joined again since the failover")
		}
	}
	if !n.stillLeads(g) {
		return nil, rpc.Errorf(rpc.KindNotLeader, "node %s is no longer the leader", n.name)
	}
	if len(ready) < max(1, voterCount(len(ready)+len(problems), records)) {
		return nil, rpc.Errorf(rpc.KindRefused, "site %s is not ready to become the voting site (%s). Nothing was "+
			"changed; first bring those nodes back. After a failover, run "+
			"'lockstep operator site rejoin %[1]s --unseal'. If "+
			"the nodes are sealed, run 'lockstep operator unseal --cluster'. Remove a node only if its machine is "+
			"permanently lost, not if it is cut off",
			site, strings.Join(sortedUnique(problems), "; "))
	}
	return chooseVoters(ready, records), nil
}

// voterCount returns how many of a site's nodes get a vote: three, or five if the cluster is configured with as many.
func voterCount(nodes int, records map[string]membership.Node) int {
	configured := 0
	for _, record := range records {
		if record.NodeID != "" && !record.Removed && !record.Replica {
			configured++
		}
	}
	if nodes >= 5 && configured >= 5 {
		return 5
	}
	return min(nodes, 3)
}

// chooseVoters picks the voters among the candidates. It prefers those that are meant to vote already, so that a
// repeated command changes nothing, and takes demoted nodes last.
func chooseVoters(candidates []string, records map[string]membership.Node) []string {
	rank := func(name string) int {
		r := records[name]
		return slices.Index([]bool{!r.Voteless(), !r.Demoted && !r.Replica, !r.Demoted, true}, true)
	}
	candidates = slices.Sorted(slices.Values(candidates))
	slices.SortStableFunc(candidates, func(a, b string) int { return rank(a) - rank(b) })
	return sortedUnique(candidates[:voterCount(len(candidates), records)])
}

// standbyDemotions lists the voters whose votes a switchover has given away. They keep them until all their successors
// vote, so that the cluster does not shrink to a few voters if the other site fails meanwhile. The leader comes last,
// and so hands over only once.
func (n *Node) standbyDemotions(records map[string]membership.Node) (changes []configChange) {
	var own []configChange
	successors := 0
	for _, s := range n.raft.Servers() {
		switch record := records[string(s.Address)]; {
		case record.Vote == membership.VoteGiven && !record.Demoted && !record.Removed:
			if successors++; s.Suffrage != raft.Voter {
				return nil
			}
		case record.Vote != membership.VoteTaken || s.Suffrage != raft.Voter:
		case string(s.ID) == n.nodeID:
			own = append(own, configChange{s, demote})
		default:
			changes = append(changes, configChange{s, demote})
		}
	}
	if successors == 0 {
		return nil
	}
	return append(changes, own...)
}

// switching reports whether Raft's configuration still lacks a change that a switchover or failover has recorded.
func (n *Node) switching() bool {
	records := n.memberCache.All(n.fsm.View())
	return slices.ContainsFunc(n.raft.Servers(), func(s raft.Server) bool {
		record := records[string(s.Address)]
		return record.Vote != membership.VoteAsConfigured && record.Voteless() == (s.Suffrage == raft.Voter)
	})
}

// confirmTimeout returns how long a read waits for the leader. During a switchover it waits as long as a change does,
// because the handover to a distant node takes more than a dozen round trips, and no call should fail.
func (n *Node) confirmTimeout() time.Duration {
	if n.id.cfg.Site != "" && n.stateIsRecent() && n.switching() {
		return n.timing.Propose
	}
	return n.timing.Confirm
}
