package cluster

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

func (c *simCluster) failover(at string, q FailoverRequest) (*FailoverAnswer, error) {
	// Simulated time passes first, because a heartbeat that is still on its way would count as a living leader.
	time.Sleep(100 * time.Millisecond)
	ctx, cancel := context.WithTimeout(c.t.Context(), 14*time.Second)
	defer cancel()
	return c.nodes[at].r.Failover(ctx, &q, func([]byte) error { return nil })
}

func (c *simCluster) mustFailOver(at, site string) *FailoverAnswer {
	c.t.Helper()
	a, err := c.failover(at, FailoverRequest{Site: site})
	if err != nil {
		c.t.Fatal(err)
	}
	c.waitVotes(a.Voters...)
	return a
}

// writeUntilAt writes a record, and waits until the named node has it.
func (c *simCluster) writeUntilAt(name, id string) {
	c.t.Helper()
	c.leader().put(id)
	c.acked = append(c.acked, id)
	c.until(name+" has it", func() bool { return c.nodes[name].missing(c.acked) == nil })
}

func TestFailoverAndBack(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		c.part(siteA, []string{"node4", "node5"})
		c.writeUntilAt("node6", "furthest")
		c.part(siteA, siteB)
		old := c.leader()
		old.put("only at a")
		a := c.mustFailOver("node4", "b")
		if a.From != "node6" || !slices.Equal(a.Voters, siteB) || !slices.Equal(a.LeftBehind, siteA) {
			c.t.Errorf("the failover says %+v", a)
		}
		next := c.nodes["node4"]
		v := next.opened.f.View()
		if v.Epoch() != a.Epoch || v.RestoreEpoch() != fsm.FirstEpoch || v.Clock().Recovered == 0 {
			c.t.Errorf("epochs %d and %d, clock %+v", v.Epoch(), v.RestoreEpoch(), v.Clock())
		}
		c.pass(48 * time.Hour)
		c.wantAwaited(next, siteA...) // They renew each other's leases.

		c.heal()
		c.until("site a is fenced", func() bool { return next.r.Sites(c.t.Context()).Sites[0].Unfenced == nil })
		for _, name := range siteA {
			wantKind(c.t, c.nodes[name].r.Lease(), rpc.KindQuarantined)
		}
		if old.missing([]string{"only at a"}) != nil {
			c.t.Error("the old site has lost what only it had")
		}
		c.swap(".old", "", siteA...)
		c.wantAwaited(next)
		if err := c.healAndCheck(); err != nil {
			c.t.Fatal(err)
		}
		for _, name := range siteA {
			if began, _ := c.nodes[name].data.Epochs(); began != a.Epoch {
				c.t.Errorf("%s joined in epoch %d", name, began)
			}
		}
		c.bind()
		c.waitVotes(siteB...)
		c.kill(siteB...)
		c.mustFailOver("node1", "a")
		if err := c.settling(); err != nil {
			c.t.Fatal(err)
		}
	})
}

func TestFailoverIsRefused(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		refused := func(q FailoverRequest, kind rpc.Kind) {
			c.t.Helper()
			_, err := c.failover("node4", q)
			wantKind(c.t, err, kind)
		}
		refused(FailoverRequest{Site: "b"}, rpc.KindRefused)
		a, err := c.failover("node4", FailoverRequest{Site: "b", Drill: true})
		if err != nil || a.Done || a.Refusal == "" || !slices.Equal(a.LeftBehind, siteA) {
			c.t.Errorf("a drill says %+v, %v", a, err)
		}
		c.part(siteA, []string{"node4", "node5"}) // Only node6 hears the leader.
		refused(FailoverRequest{Site: "b"}, rpc.KindRefused)
		c.heal()
		c.part(siteA, siteA) // The voters are up, but cannot elect.
		c.until("no leader", func() bool { return c.leaders() == nil && c.nodes["node6"].r.Status().LeaderName == "" })
		refused(FailoverRequest{Site: "b"}, rpc.KindRefused)
		c.kill("node1", "node2", "node3", "node6")
		refused(FailoverRequest{Site: "a"}, rpc.KindRefused)
		refused(FailoverRequest{Site: "c"}, rpc.KindNotFound)
		refused(FailoverRequest{Site: "b", Survivors: siteB}, rpc.KindRefused)
		wrong := errors.New("wrong shares")
		_, err = c.nodes["node4"].r.Failover(c.t.Context(), &FailoverRequest{Site: "b"},
			func([]byte) error { return wrong })
		if err != wrong {
			c.t.Error(err)
		}
		if a, err = c.failover("node4", FailoverRequest{Site: "b", Drill: true}); err != nil || a.Refusal != "" {
			c.t.Errorf("a drill says %+v, %v", a, err)
		}
		if err := c.healAndCheck(); err != nil || c.leader().opened.f.View().Epoch() != fsm.FirstEpoch {
			c.t.Fatalf("the cluster was changed: %v", err)
		}
	})
}

func TestFailoverOfRestartedNodes(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		c.part(siteA, siteB)
		c.writeUntilAt("node1", "furthest")
		c.kill(names(6)...)
		c.heal()
		c.run("node1", "node4", "node5", "node6")
		if a := c.mustFailOver("node5", "b"); a.From != "node1" {
			c.t.Errorf("the failover says %+v", a)
		}
		if err := c.settling(); err != nil {
			c.t.Fatal(err)
		}
	})
}

// A command has all its pledges, and its first survivor is closing its connections, so that a second survey misses it.
func TestAFailoverUnderWayHoldsOffAnother(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		c.kill(siteA...)
		time.Sleep(100 * time.Millisecond) // See simCluster.failover.
		asked := c.nodes[siteB[1]].r
		all, err := asked.surveyUntilQuiet(c.t.Context(), asked.fsm.View())
		if err != nil {
			c.t.Fatal(err)
		}
		survivors := survivorsOf(all)
		for _, r := range survivors {
			first := pledgeRequest{Epoch: 1 << 40, NodeID: r.NodeID, Began: r.Began, Log: r.Log}
			if _, err := c.nodes[r.Name].r.servePledge(c.t.Context(), first); err != nil {
				c.t.Fatal(err)
			}
		}

		others := slices.DeleteFunc(survivors, func(r surveyReport) bool { return r.Name == siteB[0] })
		if _, err := asked.failOver(c.t.Context(), "b", others, siteB[1:]); err == nil {
			c.t.Fatal("got a second epoch, want a refusal")
		}
		c.mustFailOver(siteB[1], "b") // The first command never goes on.
	})
}

func TestAFailoverThatIsStuckOnAnUnfitNodeHoldsOffNoOther(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		c.kill(siteA...)
		stuck := c.nodes[siteB[0]].r
		stuck.failoverStepAt.Store(math.MaxInt64)
		stuck.quarantine("it is unfit")

		if _, err := c.failover(siteB[1], FailoverRequest{Site: "b"}); err != nil {
			c.t.Errorf("got %v, want a failover without that node", err)
		}
	})
}

func TestFailoversAtTheSameTime(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		c.kill(siteA...)
		errs := forEach(siteB, func(name string) error {
			_, err := c.failover(name, FailoverRequest{Site: "b"})
			return err
		})
		if failed := slices.DeleteFunc(errs, func(err error) bool { return err == nil }); len(failed) != 2 {
			c.t.Errorf("of three, these failed: %v", failed)
		}
		c.waitVotes(siteB...)
	})
}

// pledge has site b agree to a failover, and returns its epoch.
func (c *simCluster) pledge() uint64 {
	epoch := fsm.NextEpoch(time.Now().UnixMilli(), 1, fsm.FirstEpoch)
	for _, name := range siteB {
		if err := c.nodes[name].data.Pledge(epoch); err != nil {
			c.t.Fatal(err)
		}
	}
	return epoch
}

func TestFailoverInterruptedAfterItsEpochBegan(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		c.writeUntilAt("node4", "key")
		c.kill(siteA...)
		c.until("no leader", func() bool { return c.nodes["node4"].r.Status().LeaderName == "" })
		if entered, err := c.nodes["node4"].data.EnterPledged(c.pledge()); !entered {
			c.t.Fatal(err)
		}
		c.kill(siteB...)
		c.run(siteB...)
		if a := c.mustFailOver("node5", "b"); !slices.Equal(a.Survivors, siteB) {
			c.t.Errorf("the failover says %+v", a)
		}
		if err := c.settling(); err != nil {
			c.t.Fatal(err)
		}
	})
}

func TestPledgeEndsWhenALeaderReturns(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		epoch, n := c.pledge(), c.nodes["node4"]
		now := n.clock.Boot()
		c.until("a poll", func() bool { return n.r.confirmedAt.Load() > int64(now) })
		if entered, _ := n.r.enterPledged(epoch); entered {
			c.t.Error("a node that has gone on with its leader follows an old failover")
		}
	})
}

func TestNodesLeftBehindAreAwaitedFromTheirRemoval(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		c.part(siteA, siteB)
		c.mustFailOver("node4", "b")
		c.pass(time.Hour)
		next := c.nodes["node4"]
		for _, name := range siteA {
			c.until("it is removed", func() bool { _, err := next.r.Remove(c.t.Context(), name); return err == nil })
		}
		c.wantAwaited(next, siteA...)
		c.pass(2 * testBound)
		c.wantAwaited(next)
	})
}

func TestRemovedSiteThatTookOverIsReported(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		c.part(siteA, siteB)
		old := c.leader()
		for _, name := range siteB {
			if _, err := old.r.Remove(c.t.Context(), name); err != nil {
				c.t.Fatal(err)
			}
		}
		c.mustFailOver("node4", "b")
		c.heal()
		c.until("the warning", func() bool { return strings.Contains(old.r.Status().Advice, "two clusters") })
	})
}

func TestRecoveryAwaitsASiteThatIsCutOff(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		c.part(siteA, siteB)
		c.kill(siteA...)
		c.waitDead("node1")
		c.nodes["node1"].recover(true)
		c.run("node1")
		c.wantAwaited(c.leader(), names(6)[1:]...)
	})
}

// The old leader's response arrives, but its entry does not. The new epoch then fills that index with another entry.
func TestChangeThatAFailoverLostIsNotAcknowledged(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		n := c.nodes["node4"]
		c.kill(n.name)
		n.timing.Propose = time.Minute
		if err := c.healAndCheck(); err != nil {
			c.t.Fatal(err)
		}
		for _, name := range siteB {
			c.nodes[name].transport.CutRaft(true)
		}
		result := make(chan error, 2)
		go func() { result <- c.try(c.t.Context(), n, "lost") }()
		go func() { // A refusal could be that of a second attempt, after the first was applied.
			_, err := n.r.Propose(c.t.Context(), &fsm.Txn{ID: fsm.TxnID{1}, Event: "test", Based: n.r.LogNow(),
				Guards: []fsm.Guard{{Kind: fsm.KindMaterial, ID: "-", Revision: 1}}})
			result <- err
		}()
		c.until("site a has it", func() bool { return c.leader().missing([]string{"lost"}) == nil })
		c.leader().put("by now the response has arrived")
		c.kill(siteA...)
		for _, name := range siteB {
			c.nodes[name].transport.CutRaft(false)
		}
		c.mustFailOver("node5", "b")
		for range 2 {
			wantKind(c.t, <-result, rpc.KindOutcomeUnknown)
		}
	})
}

// A node that the others reject hears no leader, although there is one.
func TestRejectedNodeDoesNotTakeOver(t *testing.T) {
	for name, estrange := range map[string]func(*simCluster){
		"it has a new key": func(c *simCluster) { c.kill("node4"); c.nodes["node4"].recertify() },
		"it was replaced": func(c *simCluster) {
			id := c.nodes["node4"].r.nodeID
			c.swap(".old", "", "node4")
			c.run()
			c.until("it is replaced", func() bool {
				record, _, _ := membership.Find(c.leader().opened.f.View(), "node4")
				return record.IsRetired(id)
			})
			c.swap(".new", ".old", "node4")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withTwoSites(t, func(c *simCluster) {
				estrange(c)
				c.run()
				_, err := c.failover("node4", FailoverRequest{Site: "b"})
				wantKind(c.t, err, rpc.KindRefused)
			})
		})
	}
}

// A node whose clock is ahead enters its epoch and dies. If that epoch were the later one, the node would shut the
// others out when it returns.
func TestRepeatedFailoverOutranksTheAbandonedOne(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		c.kill("node1", "node2", "node3", "node4")
		c.until("no leader", func() bool { return c.nodes["node6"].r.Status().LeaderName == "" })
		abandoned := fsm.NextEpoch(time.Now().Add(time.Hour).UnixMilli(), 1, fsm.FirstEpoch)
		if err := c.nodes["node6"].data.Pledge(abandoned); err != nil {
			c.t.Fatal(err)
		}
		if a := c.mustFailOver("node5", "b"); a.Epoch <= abandoned {
			c.t.Errorf("epoch %d follows %d", a.Epoch, abandoned)
		}
	})
}

func TestWaitAllOfASiteThatIsLeftBehindDoesNotSucceed(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		c.part(siteA, siteB)
		old, result := c.leader(), make(chan []string, 1)
		index := old.put("revoked").Index
		go func() {
			awaiting, _ := old.r.AwaitAll(c.t.Context(), index)
			result <- awaiting
		}()
		c.mustFailOver("node4", "b")
		c.heal()
		c.until("it knows", func() bool { return old.r.CheckQuarantine() != nil })
		c.pass(25 * time.Hour)
		if got := <-result; !slices.Equal(got, siteB) {
			c.t.Errorf("wait=all awaits %q", got)
		}
	})
}

func TestEmptiedVotersAreAnsweredWithAFailover(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		c.swap(".old", "", siteA...)
		c.kill("node4")
		c.run()
		c.until("the advice", func() bool { return strings.Contains(c.nodes["node4"].r.Status().Advice, "failover") })
		c.mustFailOver("node4", "b")
	})
}
