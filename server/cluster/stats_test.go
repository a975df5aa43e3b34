package cluster

import (
	"context"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/server/cluster/propose"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// Every node reports its own statistics, and the leader also reports those of the members. Every node counts a lost
// leader as a leader change, and refusals by a full queue are counted.
func TestStats(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start()
		leader := c.settled()
		leader.put("a")
		c.until("the leader has heard of all", func() bool { return leader.r.Stats().Healthy == 3 })
		s := leader.r.Stats()
		if s.State != "Leader" || s.LastContact != 0 || s.Members != 3 || s.Voters != 3 || s.Sealed != 0 ||
			s.Term == 0 || s.Commit == 0 ||
			s.LastLog < s.Commit || s.Applied > s.Commit || s.LeaderChanges == 0 {
			t.Errorf("the leader: %+v", s)
		}
		if left := leader.r.Status().Lease; left <= 0 || left > leader.r.cfg.RevocationBound() {
			t.Errorf("the lease holds for %s", left)
		}
		before := map[*testNode]uint64{}
		for _, n := range c.others(leader) {
			s := n.r.Stats()
			before[n] = s.LeaderChanges
			if s.State != "Follower" || s.LastContact < 0 || s.Members != 3 || s.Healthy != -1 || s.Sealed != -1 {
				t.Errorf("%s: %+v", n.name, s)
			}
		}
		leader.kill()
		for n, changes := range before {
			c.until(n.name+" sees another leader", func() bool { return n.r.Stats().LeaderChanges > changes })
		}
	})
}

// queued returns the statistics of n's queue with the given name.
func (n *testNode) queued(name string) propose.Queue {
	for _, q := range n.r.Stats().Queues {
		if q.Name == name {
			return q
		}
	}
	return propose.Queue{}
}

func TestQueuesAreCounted(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, "node1")
		c.start()
		n := c.settled()
		if q := n.r.Stats().Queues; len(q) != 4 || n.queued("proposals").Limit == 0 ||
			n.queued("confirmations") != (propose.Queue{Name: "confirmations", Limit: maxPendingConfirms}) {
			t.Errorf("%v", q)
		}
		n.r.pendingConfirms.Add(maxPendingConfirms)
		wantKind(t, n.r.Confirm(context.Background()), rpc.KindCannotConfirm)
		if q := n.queued("confirmations"); q.Depth != maxPendingConfirms || q.Refused != 1 {
			t.Errorf("%v", q)
		}
		n.r.pendingConfirms.Add(-maxPendingConfirms)
	})
}

// A node that has not heard from a leader since it started does not know how old its view is.
func TestLagIsUnknownAtFirst(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start("node1")
		if lag := c.nodes["node1"].r.Status().Lag; lag != -time.Second {
			t.Errorf("the view is %s old", lag)
		}
	})
}
