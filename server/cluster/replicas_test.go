package cluster

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// waitPromotable waits until a member has been in contact long enough to be promoted.
func (c *testCluster) waitPromotable(n *testNode) {
	c.t.Helper()
	c.until("it serves, and is stable", func() bool {
		g := c.leader().r.leadership.Load()
		if g == nil || n.r.Lease() != nil {
			return false
		}
		g.mu.Lock()
		defer g.mu.Unlock()
		m := g.members[n.r.nodeID]
		return m != nil && m.lastPollAt-m.firstPollAt > 2*n.timing.PromotionDelay
	})
}

// Only the replica setting decides whether a node votes, starting when the cluster forms.
func TestReplicaServesWithoutAVote(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(4)...)
		n := c.nodes["node1"] // This node would otherwise form the cluster.
		n.replica = true
		c.start()
		c.waitPromotable(n)
		if m := memberOf(t, c.leader(), n.name); m.Voter || !m.Replica {
			t.Fatalf("%+v", m)
		}
		n.put("through the replica")
		_, err := n.r.SetVote(t.Context(), n.name, true)
		wantKind(t, err, rpc.KindRefused)
		_, err = n.r.TransferLeadership(t.Context(), n.name)
		wantKind(t, err, rpc.KindRefused)
		for _, replica := range []bool{false, true} {
			n.stop()
			n.replica = replica
			n.start()
			c.until("its vote follows its setting", func() bool {
				return memberOf(t, c.leader(), n.name).Voter != replica
			})
		}
	})
}

// A full cluster rejects another node, even if several compete for the last slot, and accepts it once there is room.
func TestClusterHasALimit(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(1)...)
		c.start()
		r := c.leader().r
		absent := func(i int) membership.Node {
			name := fmt.Sprintf("absent%d", i)
			if _, err := r.Allow(t.Context(), name); err != nil {
				t.Fatal(err)
			}
			return membership.Node{Schema: 1, Name: name, NodeID: fmt.Sprintf("%032x", i), FeatureLevel: r.id.cfg.Level}
		}
		for i := 1; i < MaxMembers-1; i++ {
			if err := r.join(t.Context(), absent(i)); err != nil {
				t.Fatal(err)
			}
		}
		var last, late membership.Node
		applicants := []membership.Node{absent(MaxMembers), absent(MaxMembers + 1), absent(MaxMembers + 2),
			absent(MaxMembers + 3)}
		answers := make([]error, len(applicants))
		var asking sync.WaitGroup
		for i, n := range applicants {
			asking.Go(func() { answers[i] = r.join(t.Context(), n) })
		}
		asking.Wait()
		for i, n := range applicants {
			if answers[i] == nil && last.Name == "" {
				last = n
				continue
			}
			late = n
			wantKind(t, answers[i], rpc.KindRefused)
			if n, _, _ := membership.Find(r.fsm.View(), n.Name); n.NodeID != "" || !n.Allowed {
				t.Errorf("the record of one that was refused: %+v", n)
			}
		}
		// Simulate a replacement: the old incarnation has left Raft's configuration, and the new incarnation has not
		// entered yet.
		if err := r.raft.RemoveServer(raft.ServerID(last.NodeID), 0, 0).Error(); err != nil {
			t.Fatal(err)
		}
		err := r.join(t.Context(), late)
		if wantKind(t, err, rpc.KindRefused); !strings.HasSuffix(err.Error(), last.Name) {
			t.Errorf("who holds the place is not named: %v", err)
		}
		if err := r.join(t.Context(), last); err != nil {
			t.Errorf("a member comes back: %v", err)
		}
		if _, err := r.Remove(t.Context(), last.Name); err != nil {
			t.Fatal(err)
		}
		if err := r.join(t.Context(), late); err != nil {
			t.Errorf("after a removal: %v", err)
		}
		// Records that were written late can exceed the limit slightly, but no further.
		for i := MaxMembers; i < maxServers; i++ {
			if err := r.addToRaft(t.Context(), r.leadership.Load(), absent(1000+i)); err != nil {
				t.Fatal(err)
			}
		}
		wantKind(t, r.addToRaft(t.Context(), r.leadership.Load(), absent(2000)), rpc.KindRefused)
		if _, err := fsm.EncodeTxn(r.levelTxn(r.fsm.View(), level.Newest)); err != nil {
			t.Errorf("a full cluster cannot take a level: %v", err)
		}
	})
}
