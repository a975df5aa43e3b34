package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

const stoppingReason = "this node is stopping"

// Resign is called before this node stops. If the node leads, it hands leadership to a healthy voter. From then on, no
// other leader hands leadership to this node. Resign returns when another node leads, when no other node could lead, or
// when ctx ends.
func (n *Node) Resign(ctx context.Context) {
	n.resigned.Store(true)
	ctx, cancel := context.WithTimeout(ctx, 4*n.timing.ElectionTimeout)
	defer cancel()
	led := false
	for ; n.raft.State() == raft.Leader; led = true {
		if g := n.leadership.Load(); g != nil {
			if _, ok := n.successor(g, n.clock.Boot()); !ok {
				return
			}
			select {
			case <-n.handOver(stoppingReason):
			case <-ctx.Done():
			}
		}
		if !transport.Pause(ctx, rpc.RetryGap) {
			return
		}
	}
	for led && n.raft.LeaderName() == "" && transport.Pause(ctx, rpc.RetryGap) {
	}
}

// stepDownReason returns the reason why this node should hand leadership over, or "".
func (n *Node) stepDownReason() string {
	switch {
	case n.resigned.Load():
		return stoppingReason
	case n.whyQuarantined() != "":
		return "this node is quarantined"
	case n.diskTrouble() != "":
		return "this node cannot write its Raft log"
	case n.cfg.Opened.Sealed():
		return "this node is sealed"
	}
	return n.cfg.UnfitReason()
}

// handOver starts transferring leadership to the best voter that was heard from recently. It makes at most one attempt
// per two election timeouts, and closes the returned channel when it is done. A sealed leader keeps leading if all
// voters are sealed.
func (n *Node) handOver(why string) <-chan struct{} {
	done := make(chan struct{})
	now := n.clock.Boot()
	g := n.leadership.Load()
	to, ok := raft.Server{}, false
	if g != nil {
		to, ok = n.successor(g, now)
	}
	last := n.lastHandover.Load()
	if !ok || last != 0 && now-time.Duration(last) < 2*n.timing.ElectionTimeout ||
		!n.lastHandover.CompareAndSwap(last, int64(now)) {
		close(done)
		return done
	}
	n.log.Info("handing leadership over", "to", to.Address, "because", why)
	go func() {
		defer close(done)
		if err := n.raft.Transfer(n.ctx, to); err != nil {
			n.log.Warn("handing leadership over failed", "to", to.Address, "error", err)
		}
	}()
	return done
}

// successor picks a healthy voter that was heard from within Timing.Contact. It prefers unsealed voters, and then the
// highest applied index. A sealed leader picks a sealed successor only when it is stopping.
func (n *Node) successor(g *leadership, now time.Duration) (best raft.Server, ok bool) {
	var found pollRequest
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, s := range n.raft.Voters() {
		c := g.members[string(s.ID)]
		if string(s.ID) == n.nodeID || c == nil || now-c.lastPollAt > n.timing.Contact || c.report.Trouble != "" {
			continue
		}
		q := c.report
		if q.Sealed && n.cfg.Opened.Sealed() && !n.resigned.Load() {
			continue
		}
		better := found.Sealed && !q.Sealed || found.Sealed == q.Sealed && q.Applied > found.Applied
		if !ok || better {
			best, found, ok = s, q, true
		}
	}
	return best, ok
}
