package cluster

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

func TestNewClusterBeginsAtTheNewestLevel(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start()
		c.settled()
		c.until("every node sees the newest level", func() bool {
			for _, n := range c.nodes {
				if n.opened.f.View().Level() != level.Newest {
					return false
				}
			}
			return true
		})
		f := c.follower()
		if err := f.r.SettleLevel(t.Context()); err != nil {
			t.Fatal(err)
		}
		if s := f.r.Levels(t.Context()); s.Level != level.Newest || s.Next != 0 || s.Held || s.Waiting != nil ||
			s.Reason != "" {
			t.Errorf("%+v", s)
		}
		if n := f.opened.f.View().Count(fsm.KindLevel); n != 6 { // 2 to 6, and 10
			t.Errorf("%d levels were taken", n)
		}
	})
}

// An init before the cluster has formed is rejected, because it would run before the format level is set.
func TestLevelIsNotSettledWithoutALeader(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start("node1")
		wantKind(t, c.nodes["node1"].r.SettleLevel(t.Context()), rpc.KindNoQuorum)
	})
}

// startMixedCluster starts an initialized cluster in which one follower runs release 9.
func startMixedCluster(t *testing.T) (c *testCluster, old *testNode) {
	t.Helper()
	c = newCluster(t, names(3)...)
	old = c.nodes["node3"]
	// Long timeouts keep this node from leading.
	old.level, old.timing.HeartbeatTimeout, old.timing.ElectionTimeout = level.Floor, 2*time.Second, 2*time.Second
	c.start()
	leader := c.settled()
	txn := leader.txn("", []byte{0})
	// With a seal configuration, the cluster has state that a downgrade must preserve.
	txn.Writes[0].Kind, txn.Writes[0].Term, txn.Writes[0].ID = fsm.KindSealConfig, 0, "seal"
	if out, err := leader.r.Propose(t.Context(), txn); err != nil || out.Status != fsm.Applied {
		t.Fatal(out, err)
	}
	return c, old
}

// upgrade restarts a node with the newest release, and waits until every node knows of the upgrade.
func (c *testCluster) upgrade(n *testNode) {
	c.t.Helper()
	n.stop()
	n.level = 0
	n.start()
	c.settled()
	c.until("nothing but time is in the way", func() bool {
		s := c.leader().r.Levels(c.t.Context())
		return len(s.Waiting) == 0
	})
}

func (c *testCluster) taken() bool { return c.leader().opened.f.View().Level() == level.Newest }

// While a member runs an earlier release, nobody can raise the format level.
func TestLevelWaitsForOldNodes(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c, old := startMixedCluster(t)
		f := c.follower()
		c.pass(1000 * time.Hour)
		c.settled()
		_, err := f.r.TakeLevel(t.Context())
		if rpc.KindOf(err) != rpc.KindRefused || !strings.Contains(err.Error(), "node3 runs release 6 (test)") {
			t.Errorf("taking the level: %v", err)
		}
		s := f.r.Levels(t.Context())
		if s.Level != level.Floor || s.Next != level.Newest || len(s.Waiting) != 1 || s.Waiting[0] != old.name ||
			s.Due != 0 || s.Reason != "node3 runs release 6 (test)" {
			t.Errorf("%+v", s)
		}
		// Even a leader with outdated information does not raise the level, because it asks every member first.
		leader := c.leader()
		if err := leader.r.takeLevel(t.Context(), leader.r.leadership.Load(),
			true); rpc.KindOf(err) != rpc.KindRefused || c.taken() {
			t.Errorf("the roll was not called: %v", err)
		}
	})
}

func TestLevelIsTakenAfterAWhile(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c, old := startMixedCluster(t)
		c.upgrade(old)
		leader := c.leader()
		s := leader.r.Levels(t.Context())
		if left := time.Duration(s.Due-leader.r.LogNow()) * time.Millisecond; left < 23*time.Hour ||
			left > 24*time.Hour || !strings.Contains(s.Reason, "24h") {
			t.Errorf("%v are left: %+v", left, s)
		}
		c.pass(22 * time.Hour)
		c.settled()
		if c.taken() {
			t.Error("it was taken early")
		}
		c.pass(3 * time.Hour)
		c.until("the level is taken", c.taken)
	})
}

func TestHeldLevel(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c, old := startMixedCluster(t)
		c.upgrade(old)
		f := c.follower()
		v := f.opened.f.View()
		if _, err := f.r.HoldLevel(t.Context(), true); err != nil {
			t.Fatal(err)
		}
		c.pass(1000 * time.Hour)
		leader := c.settled()
		if s := f.r.Levels(t.Context()); !s.Held || s.Due != 0 || !strings.Contains(s.Reason, "postponed") {
			t.Errorf("%+v", s)
		}
		if err := leader.r.takeLevel(t.Context(), leader.r.leadership.Load(), false); err != nil || c.taken() {
			t.Errorf("it was taken by itself: %v", err)
		}
		// A transaction that was planned before the level was held must fail.
		if out, err := leader.r.propose(t.Context(), leader.r.levelTxn(v, level.Newest), Event{}); err != nil ||
			out.Status == fsm.Applied {
			t.Errorf("it was taken although it is held: %+v, %v", out, err)
		}
		index, err := f.r.TakeLevel(t.Context())
		if err != nil || f.opened.f.View().Level() != level.Newest || f.opened.f.View().Index() < index {
			t.Errorf("an operator asked for it: %v", err)
		}
		if s := f.r.Levels(t.Context()); s.Held || s.Next != 0 {
			t.Errorf("%+v", s)
		}
	})
}

func TestHoldEnds(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c, old := startMixedCluster(t)
		c.upgrade(old)
		for _, hold := range []bool{true, true, false, false} {
			if _, err := c.follower().r.HoldLevel(t.Context(), hold); err != nil {
				t.Fatal(err)
			}
		}
		c.pass(25 * time.Hour)
		c.until("the level is taken", c.taken)
	})
}

// Once the level is raised, a node with an earlier release can neither join nor rejoin, and it reports why.
func TestOldReleasesAreRefused(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c, old := startMixedCluster(t)
		c.upgrade(old)
		if _, err := c.leader().r.TakeLevel(t.Context()); err != nil {
			t.Fatal(err)
		}
		old.stop()
		old.level = level.Floor
		old.start()
		why := fmt.Sprintf("node node3 runs release 6 (test), which cannot read this cluster's data: "+
			"install release %d or later there; node", fsm.NewestLevel)
		c.until("the node that went back says why it is refused", func() bool {
			return strings.Contains(old.r.Status().Reason, why)
		})

		for _, n := range c.others(old) {
			c.until(n.name+" refuses it, too", func() bool {
				err := n.r.id.Check(peerOf(old, old.r.nodeID))
				return rpc.KindOf(err) == rpc.KindRefused && strings.Contains(err.Error(), why)
			})
		}
		leader := c.leader()
		applicant := old.r.id.record() // as if over a connection that was opened earlier
		if err := leader.r.join(context.Background(), applicant); rpc.KindOf(err) != rpc.KindRefused ||
			!strings.Contains(err.Error(), why) {
			t.Errorf("a join: %v", err)
		}
	})
}

// The nodes that hold a level back refuse to take it too, although they do not know it. The hold stays.
func TestOldNodesDoNotReportTheLevelAsTaken(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		for _, n := range c.nodes {
			n.level = 6
		}
		c.start()
		leader := c.settled()
		c.until("their level is taken", func() bool { return leader.r.LevelsSeen().Next == 0 })
		holdAndTake := func(n *testNode) error {
			if _, err := leader.r.HoldLevel(t.Context(), true); err != nil {
				t.Fatal(err)
			}
			_, err := n.r.TakeLevel(t.Context())
			return err
		}
		if err := holdAndTake(leader); err != nil || leader.r.LevelsSeen().Held {
			t.Errorf("before the upgrade: %v, %+v", err, leader.r.LevelsSeen())
		}
		upgraded := c.follower()
		c.upgrade(upgraded)
		c.until("the upgrade is recorded", func() bool { return len(upgraded.r.LevelsSeen().Waiting) == 2 })
		for _, n := range c.nodes {
			err := holdAndTake(n)
			if err == nil || !strings.Contains(err.Error(), leader.name+" runs") || !leader.r.LevelsSeen().Held {
				t.Errorf("at %s: %v, %+v", n.name, err, leader.r.LevelsSeen())
			}
		}
	})
}
