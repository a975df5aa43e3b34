package cluster

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

func wantRefusal(t testing.TB, err error, kind rpc.Kind, says string) {
	t.Helper()
	if err == nil || rpc.KindOf(err) != kind || !strings.Contains(err.Error(), says) {
		t.Fatalf("got %v, want a refusal that says %q", err, says)
	}
}

// loseSiteA kills the nodes of site a, and waits until site b has missed its leader for long enough.
func (c *simCluster) loseSiteA() {
	c.kill(siteA...)
	for _, n := range c.running() {
		c.until(n.name+" hears no leader", func() bool { return n.r.isQuiet(n.r.raft.LeaderSilence()) })
	}
}

func TestSharesFromBeforeAMissedRekeyDoNotFailOver(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		rekey := func(config, at string) {
			txn := c.leader().txn("seal", []byte(config))
			txn.Writes[0].Kind = fsm.KindSealConfig
			txn.Writes[0].Term = 0
			if _, err := c.leader().r.Propose(c.t.Context(), txn); err != nil {
				c.t.Fatal(err)
			}
			c.writeUntilAt(at, config)
		}
		failOver := func(at, shares string) error {
			_, err := c.nodes[at].r.Failover(c.t.Context(), &FailoverRequest{Site: "b"}, func(config []byte) error {
				if string(config) != shares {
					return errors.New("wrong shares")
				}
				return nil
			})
			return err
		}
		rekey("old", "node4")
		c.part(siteA, []string{"node4", "node5"})
		rekey("new", "node6")
		c.loseSiteA()
		wantRefusal(c.t, failOver("node4", "old"), rpc.KindRefused, "give the newest shares to node node6")
		if err := failOver("node6", "new"); err != nil {
			c.t.Errorf("following the advice: %v", err)
		}
	})
}

func TestNodePledgesOnlyAsItWasSurveyed(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		n := c.nodes["node4"]
		survey := func() pledgeRequest {
			r := n.r.surveyReport(c.t.Context())
			epoch := fsm.NextEpoch(n.r.Clock(), 1, r.Epoch)
			return pledgeRequest{Epoch: epoch, NodeID: r.NodeID, Began: r.Began, Log: r.Log}
		}
		refuses := func(why string, q pledgeRequest) {
			if _, err := n.r.servePledge(c.t.Context(), q); err == nil || n.data.LatestPledge() != 0 {
				c.t.Fatalf("the node has pledged although %s", why)
			}
		}
		early := survey()
		refuses("it hears a leader", early)
		c.writeUntilAt(n.name, "after the survey")
		c.loseSiteA()
		refuses("its log has grown", early)

		q := survey()
		q.NodeID = c.nodes["node5"].r.nodeID
		refuses("another node was surveyed", q)
		q = survey()
		q.Began++
		refuses("its log is of another epoch", q)

		q = survey()
		if _, err := n.r.servePledge(c.t.Context(), q); err != nil || n.data.LatestPledge() != q.Epoch {
			c.t.Errorf("an unchanged node has not pledged: %v", err)
		}
	})
}

// A deposed leader has the longest log, but only the shorter logs of the next term have the acknowledged write.
func TestFailoverPrefersALaterTermToALongerLog(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		old := c.leader()
		c.part([]string{old.name}, names(6))
		for range 50 {
			old.r.raft.Barrier(0) // This appends an entry that is never committed.
		}
		c.until("it is deposed", func() bool { return !old.r.Status().Leader })
		c.writeUntilAt("node4", "acknowledged")
		c.kill(slices.DeleteFunc(slices.Clone(siteA), func(name string) bool { return name == old.name })...)
		if old.r.raft.LastIndex() <= c.nodes["node4"].r.raft.LastIndex() {
			c.t.Fatal("the deposed leader's log is not the longer one")
		}
		c.heal()
		c.until("all survivors respond", func() bool {
			return len(c.nodes["node4"].r.survey(c.t.Context(), old.opened.f.View())) == 4
		})
		if a := c.mustFailOver("node4", "b"); a.From == old.name || !slices.Contains(a.Survivors, old.name) {
			c.t.Errorf("the failover says %+v", a)
		}
		if err := c.settling(); err != nil {
			c.t.Fatal(err)
		}
	})
}

func TestSwitchoverWaitsForASealedNode(t *testing.T) {
	withTwoSites(t, func(c *simCluster) {
		leader := c.leader().r
		g, err := leader.currentLeadership()
		if err != nil {
			c.t.Fatal(err)
		}
		c.nodes["node6"].opened.sealed.Store(true)
		c.until("the leader knows", func() bool {
			return slices.ContainsFunc(leader.membersSeen(g), func(m Member) bool { return m.Sealed })
		})
		_, err = leader.Switchover(c.t.Context(), "b")
		wantRefusal(c.t, err, rpc.KindRefused, "node6 is sealed")

		c.nodes["node6"].opened.sealed.Store(false)
		if _, err := leader.Switchover(c.t.Context(), "b"); err != nil {
			c.t.Fatal(err)
		}
		c.waitVotes(siteB...)
	})
}
