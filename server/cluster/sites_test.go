package cluster

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/testutil/simnet"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

var siteA, siteB = names(6)[:3], names(6)[3:]

// withTwoSites runs f on three voters at site a and three replicas at site b, whose bound is a day.
func withTwoSites(t *testing.T, f func(c *simCluster)) {
	t.Parallel()
	simulate(t, 1, 6, func(c *simCluster) {
		for name, n := range c.nodes {
			if n.site = "a"; slices.Contains(siteB, name) {
				n.site, n.replica = "b", true
			}
		}
		c.run()
		c.until("all nodes have their sites", func() bool {
			leader := c.leader()
			s := leader.r.SitesSeen().Sites
			return len(s) == 2 && s[0].Up == 3 && s[1].Up == 3
		})
		c.bind()
		c.setBound("b", 24*time.Hour)
		f(c)
	})
}

func (c *simCluster) setBound(site string, bound time.Duration) {
	c.t.Helper()
	index, err := c.leader().r.SetSiteBound(c.t.Context(), site, bound)
	if err != nil {
		c.t.Fatal(err)
	}
	c.leader().r.AwaitPresent(c.t.Context(), index)
}

// part cuts the links between two groups of nodes.
func (c *simCluster) part(these, those []string) {
	for _, a := range these {
		for _, b := range those {
			c.network.Set(a, b, simnet.Link{Cut: true})
			c.network.Set(b, a, simnet.Link{Cut: true})
		}
	}
}

// wantAwaited fails unless wait=all for a change at n times out with the given names.
func (c *simCluster) wantAwaited(n *testNode, want ...string) {
	c.t.Helper()
	index := n.put("revoked").Index
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Second)
	defer cancel()
	if got, err := n.r.AwaitAll(ctx, index); err != nil || !slices.Equal(got, want) {
		c.t.Fatalf("wait=all awaits %q (%v), want %q", got, err, want)
	}
}

// waitVotes waits until exactly the named nodes vote, and one of them leads.
func (c *simCluster) waitVotes(want ...string) {
	c.t.Helper()
	c.until("the votes have moved", func() bool {
		return slices.ContainsFunc(want, func(name string) bool {
			var got []string
			for _, s := range c.nodes[name].r.raft.Voters() {
				got = append(got, string(s.Address))
			}
			return c.nodes[name].r.Status().Leader && slices.Equal(sortedUnique(got), want)
		})
	})
}

func TestCutOffSiteServesForItsBound(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		c.until("no site is missed", func() bool { return !c.follower().r.MissesSite() })
		if _, all := c.follower().r.AwaitPresent(c.t.Context(), c.leader().put("everywhere").Index); !all {
			c.t.Error("a change has left out a node that is present")
		}
		c.part(siteA, siteB)
		c.pass(23 * time.Hour)
		far := c.nodes["node4"].r
		if left, cutOff := far.CutOff(); !cutOff || left > time.Hour || far.Lease() != nil {
			c.t.Fatalf("after 23 hours: cut off %v, %v left, %v", cutOff, left, far.Lease())
		}
		c.wantAwaited(c.leader(), siteB...)
		index, began := c.leader().put("quick").Index, time.Now()
		if c.follower().r.AwaitPresent(c.t.Context(), index); time.Since(began) > 50*time.Millisecond {
			c.t.Errorf("a change waited %v for a site that is away", time.Since(began))
		}
		for _, name := range siteA {
			n := c.nodes[name].r
			if _, all := n.AwaitPresent(c.t.Context(), index); all || !n.MissesSite() || !far.MissesSite() {
				c.t.Errorf("%s or node4 does not miss the other site", name)
			}
		}
		s := c.follower().r.Sites(c.t.Context()).Sites
		if a, b := s[0], s[1]; !a.Critical || a.Away || b.Critical || !b.Away || b.BehindEntries < 2 ||
			b.BehindSeconds < 23*3600 || b.ServesUntil == nil {
			c.t.Errorf("the sites are %+v", s)
		}
		c.pass(time.Hour)
		wantKind(c.t, far.Lease(), rpc.KindNoLease)
		c.pass(5 * time.Minute)
		c.wantAwaited(c.leader())
		if err := c.healAndCheck(); err != nil {
			c.t.Fatal(err)
		}
	})
}

// Neither a lower bound, nor a removal, nor an election reaches a site that is cut off.
func TestWaitAllRemembersASitesLease(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		c.write("key")
		c.part(siteA, siteB)
		c.setBound("b", 0)
		if _, err := c.leader().r.Remove(c.t.Context(), "node6"); err != nil {
			c.t.Fatal(err)
		}
		c.kill(siteA...)
		c.run("node1", "node2")
		c.leader()
		c.pass(time.Hour)
		c.wantAwaited(c.leader(), siteB...) // The lease of node3 has the common bound.
	})
}

func TestRemovedNodeOfASiteIsAwaitedUntilItKnows(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		if _, err := c.leader().r.Remove(c.t.Context(), "node6"); err != nil {
			c.t.Fatal(err)
		}
		c.until("it is fenced", func() bool { return c.leader().r.SitesSeen().Sites[1].ServesUntil == nil })
		wantKind(c.t, c.nodes["node6"].r.Lease(), rpc.KindNoLease)
		c.kill("node6")
		c.wantAwaited(c.leader())
	})
}

func TestSwitchover(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		switchTo := func(site string) error {
			_, err := c.nodes["node5"].r.Switchover(c.t.Context(), site)
			return err
		}
		wantKind(c.t, switchTo("c"), rpc.KindNotFound)
		c.kill("node6")
		wantKind(c.t, switchTo("b"), rpc.KindRefused)
		if err := c.healAndCheck(); err != nil {
			c.t.Fatal(err)
		}
		for _, site := range []string{"b", "b", "a"} {
			if err := switchTo(site); err != nil {
				c.t.Fatal(err)
			}
			c.until("the switch is done", func() bool {
				if err := c.try(c.t.Context(), c.nodes["node2"], time.Now().String()); err != nil {
					c.t.Fatal(err)
				}
				if voters := c.leader().r.raft.Voters(); len(voters) < 3 {
					c.t.Fatalf("the voters are down to %v", voters)
				}
				return !c.leader().r.SitesSeen().Switching
			})
			c.waitVotes(map[string][]string{"a": siteA, "b": siteB}[site]...)
		}
		if err := c.healAndCheck(); err != nil {
			c.t.Fatal(err)
		}
	})
}

func TestNodeJoinsWhileASiteIsAway(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		c.part(siteA, siteB)
		c.swap(".old", "", "node3")
		c.run()
		c.until("it has joined", func() bool { return c.nodes["node3"].r.Lease() == nil })
	})
}

func TestNewNodeDoesNotSplitTheVotes(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		wantVote := func(site string, want bool) {
			c.t.Helper()
			n := c.leader().r
			got, err := n.admit(n.leadership.Load(), membership.Node{Name: "new", Allowed: true}, true,
				membership.Node{Name: "new", NodeID: "new", Site: site}, n.LogNow())
			if err != nil || got.Voteless() == want {
				c.t.Errorf("a new node at site %s: %+v, %v", site, got, err)
			}
		}
		wantVote("c", true)
		if _, err := c.leader().r.Switchover(c.t.Context(), "b"); err != nil {
			c.t.Fatal(err)
		}
		c.waitVotes(siteB...)
		wantVote("a", false)
		wantVote("b", true)
	})
}

func TestSiteInContactButPastItsBound(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		bound := c.leader().r.timing.Contact * 2 / 3
		c.setBound("b", bound)
		time.Sleep(2 * time.Second) // Simulated time passes, in which each node reports the new bound.
		if b := c.leader().r.SitesSeen().Sites[1]; b.PastBound != 0 {
			c.t.Errorf("%+v", b)
		}
		c.part(siteA, siteB)
		c.until("it is past its bound", func() bool { return c.leader().r.SitesSeen().Sites[1].PastBound == 3 })
	})
}

func TestSurvivorVotesOnlyWithTheFailoverApplied(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		c.kill(siteA...)
		c.mustFailOver("node4", "b")
		leader := c.leader().r
		other := c.nodes[siteB[(slices.Index(siteB, leader.name)+1)%3]].r
		leader.leadership.Load().reconciling.Store(true) // The leader promotes nobody by itself.
		if err := leader.raft.DemoteVoter(raft.ServerID(other.nodeID), 0, 0).Error(); err != nil {
			c.t.Fatal(err)
		}
		report := other.statusReport()
		for began, want := range map[uint64]int{report.Began: 1, fsm.FirstEpoch: 0, 0: 1} {
			g := &leadership{members: map[string]*contact{}}
			report.Began = began
			g.recordPoll(other.nodeID, report, leader.clock.Boot(), leader.timing.Contact)
			if got := leader.promotions(g); len(got) != want || other.statusReport().Began == 0 {
				c.t.Errorf("in epoch %d: %v", began, got)
			}
		}
	})
}
