package cluster

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// A leader can come back between the survey of a failover and its last step.
func TestLastStepOfAFailoverIsRefusedUnderALeader(t *testing.T) {
	simulate(t, 1, 3, func(c *simCluster) {
		c.start()
		for _, n := range []*testNode{c.settled(), c.follower()} {
			_, before := n.data.Epochs()
			_, err := n.r.serveFailover(c.t.Context(), epochRequest{Epoch: before + 1})
			wantKind(c.t, err, rpc.KindRefused)
			if _, after := n.data.Epochs(); after != before || !strings.Contains(err.Error(), "needs no failover") {
				c.t.Errorf("%s: got %v, and epoch %d after %d", n.name, err, after, before)
			}
		}
	})
}

// It does not know the leases that were granted since, so it cannot say that a revocation binds everywhere.
func TestLeaderOfAnEarlierTermDoesNotConfirmWaitAll(t *testing.T) {
	simulate(t, 1, 3, func(c *simCluster) {
		c.start()
		n := c.settled()
		index := n.put("revocation").Index
		synctest.Wait()
		current := n.r.leadership.Load()
		n.r.leadership.Store(&leadership{ctx: current.ctx, term: current.term - 1})
		defer n.r.leadership.Store(current)
		_, err := (&audience{Node: n.r}).awaitAll(c.t.Context(), index)
		wantKind(c.t, err, rpc.KindNotLeader)
	})
}

func TestInvalidMembersGetNoRecord(t *testing.T) {
	simulate(t, 1, 3, func(c *simCluster) {
		c.start()
		n := c.settled().r
		ctx := c.t.Context()
		before := n.fsm.View().Index()
		// This name would overwrite a record that is no member's.
		_, err := n.serveAdmin(ctx, adminRequest{Name: "*lineage"})
		wantKind(c.t, err, rpc.KindInvalid)
		wantKind(c.t, n.join(ctx, membership.Node{Name: "*lineage"}), rpc.KindInvalid)
		wantKind(c.t, n.join(ctx, membership.Node{Name: "new", Site: "not a name"}), rpc.KindInvalid)
		wantKind(c.t, n.AmendRecord(ctx, "unknown", "node.amended", func(*membership.Node) {}), rpc.KindNotFound)
		if n.fsm.View().Index() != before {
			c.t.Error("a log entry was written")
		}
	})
}
