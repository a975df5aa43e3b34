package cluster

import (
	"context"
	"errors"
	"testing"

	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// Secrets are sent only to current members, identified by name, node ID and key. They are sent to nobody while the
// membership is unknown.
func TestTrusted(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start()
		leader := c.settled()
		f := c.follower()
		good := peerOf(f, f.r.nodeID)
		c.until("a member is trusted", func() bool { return leader.r.Trusted(good) == nil })
		key, id, name := good, good, good
		key.KeyHash[0]++
		id.NodeID = "00000000000000000000000000000000"
		name.Name = "node9"
		for what, p := range map[string]transport.Peer{"another key": key, "another incarnation": id,
			"another name": name} {
			if err := leader.r.Trusted(p); rpc.KindOf(err) != rpc.KindRefused {
				t.Errorf("%s: %v", what, err)
			}
		}
		for _, n := range c.others(leader) {
			c.isolate(n.name, true)
		}
		c.until("nobody is trusted by who hears nothing", func() bool {
			return rpc.KindOf(leader.r.Trusted(good)) == rpc.KindCannotConfirm
		})
	})
}

// A peer that was admitted on a stale view is checked again once the view is fresh.
func TestStaleAdmissionIsTakenBack(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start()
		leader := c.settled()
		f := c.follower()
		ctx := context.Background()
		if _, err := leader.r.Remove(ctx, f.name); err != nil {
			t.Fatal(err)
		}
		ask := func() bool {
			_, err := rpc.Call[statusAnswer](ctx, f.r.transport, leader.name, methodStatus, empty{})
			return err == nil
		}
		c.until("the removed node is refused", func() bool { return !ask() })
		real := leader.r.id.stateIsRecent.Load()
		stale := func() bool { return false }
		leader.r.id.stateIsRecent.Store(&stale)
		c.until("the removed node comes in", ask)
		leader.r.id.stateIsRecent.Store(real)
		c.until("it is refused again", func() bool { return !ask() })
	})
}

func TestOnlyAnotherMemberCanSayThatANodeWasRemoved(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start()
		n := c.settled()
		other := c.follower()
		var removal interface{ RPCCode() string }
		if !errors.As(rpc.Removedf("removed"), &removal) {
			t.Fatal("a removal has no code")
		}
		believes := func(code string, key [32]byte) bool {
			n.r.handleRemovalError(&transport.RefusedError{Remote: true, Code: code, KeyHash: key})
			return n.r.id.removals.eventEmitted.Load()
		}
		members := peerOf(other, other.r.nodeID).KeyHash
		switch {
		case believes(removal.RPCCode(), [32]byte{1}):
			t.Error("the node believes a stranger")
		case believes(removal.RPCCode(), peerOf(n, n.r.nodeID).KeyHash):
			t.Error("the node believes a copy of itself")
		case believes("", members):
			t.Error("the node takes any refusal for a removal")
		case !believes(removal.RPCCode(), members):
			t.Error("the node does not believe a member")
		}
	})
}
