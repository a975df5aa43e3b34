package cluster

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// startBelowFloor starts a cluster whose leader stays at the first level, which an operator has held.
func startBelowFloor(t *testing.T) *testCluster {
	c := newCluster(t, names(3)...)
	for _, n := range c.nodes {
		n.level = fsm.FirstLevel
	}
	c.start()
	leader := c.leader()
	hold := leader.txn("", rpc.Encode(levelHold{levelHoldSchema, true}))
	hold.Writes[0].Kind, hold.Writes[0].Term, hold.Writes[0].ID = fsm.KindNode, 0, levelHoldID
	if out, err := leader.r.proposer.Propose(t.Context(), hold, true); err != nil || out.Status != fsm.Applied {
		t.Fatal(out, err)
	}
	return c
}

func TestNoChangeIsAcceptedBelowTheFloor(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		n := startBelowFloor(t).leader()
		_, err := n.r.Propose(t.Context(), n.txn("a", []byte{0}))
		if rpc.KindOf(err) != rpc.KindNoQuorum || !strings.Contains(err.Error(), "below level 6") {
			t.Errorf("a change: %v", err)
		}
		if s := n.r.Status(); !s.BelowFloor || s.CanWrite || !strings.Contains(s.Reason, "below level 6") {
			t.Errorf("%+v", s)
		}
	})
}

// A majority is enough, and neither the hold nor the soak delays it. They still delay the newest level.
func TestLeaderRaisesOldDataToTheFloor(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := startBelowFloor(t)
		for _, n := range c.nodes {
			n.stop()
			n.level = 0
		}
		c.start("node1", "node2")
		n := c.nodes["node1"]
		if n.r.Status().BelowFloor {
			t.Error("a node judges the level before it has heard a leader")
		}

		c.leader()
		if out, err := n.r.Propose(t.Context(), n.txn("a", []byte{0})); err != nil || out.Status != fsm.Applied {
			t.Fatal(out, err)
		}
		v := n.opened.f.View()
		for taken := uint32(fsm.FirstLevel + 1); taken <= level.Floor; taken++ {
			if _, ok := v.Get(fsm.KindLevel, fsm.LevelID(taken)); !ok {
				t.Errorf("level %d has no record", taken)
			}
		}
		if s := n.r.Levels(t.Context()); s.Level != level.Floor || !s.Held {
			t.Errorf("%+v", s)
		}
	})
}

func TestOldPeerIsRefusedAndNamed(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c, other := startMixedCluster(t)
		n := c.leader()
		running := func(version string) transport.Peer {
			p := peerOf(other, other.r.nodeID)
			p.Release, p.Version = 0, version
			return p
		}
		if err := n.r.id.Check(running("1.9.0")); err != nil {
			t.Errorf("release 9: %v", err)
		}

		old := running("1.8.0")
		other.stop()
		err := n.r.id.Check(old)
		const want = "node node3 runs release 8 (1.8.0)"
		if named := n.r.OldPeers(); rpc.KindOf(err) != rpc.KindRefused || len(named) != 1 ||
			!strings.Contains(named[0], want) {
			t.Errorf("release 8: %v, and the node names %q", err, named)
		}

		other.start()
		c.until("the upgraded node is not named", func() bool { return n.r.OldPeers() == nil })
	})
}
