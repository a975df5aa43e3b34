package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

const stoppingReason = "this node is stopping"

// Resign ends this node's leading for good, before it stops: another voter that is well takes over, and from then on nobody chooses
// this node. It returns when another node leads, when there is none that could, or with ctx.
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

// shouldStepDown says why another node would lead better, or "".
func (n *Node) shouldStepDown() string {
	switch {
	case n.resigned.Load():
		return stoppingReason
	case n.quarantined() != "":
		return "this node is quarantined"
	case n.diskTrouble() != "":
		return "this node's log has trouble"
	case n.cfg.Opened.Sealed():
		return "this node is sealed"
	}
	return n.cfg.Unfit()
}

// handOver begins to give leadership to the fittest voter heard of lately, at most one attempt at a
// time and per election timeout. A sealed leader keeps it when all are sealed.
func (n *Node) handOver(why string) <-chan struct{} {
	done := make(chan struct{})
	now := n.clock.Boot()
	g := n.leadership.Load()
	to, ok := raft.Server{}, false
	if g != nil {
		to, ok = n.successor(g, now)
	}
	last := n.handed.Load()
	if !ok || last != 0 && now-time.Duration(last) < 2*n.timing.ElectionTimeout || !n.handed.CompareAndSwap(last, int64(now)) {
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

// successor picks a voter that was heard of within the contact time and is well: an unsealed one
// before a sealed one, then the one that has applied most. A sealed leader has no sealed successor, unless it is stopping.
func (n *Node) successor(g *leadership, now time.Duration) (best raft.Server, ok bool) {
	var found pollRequest
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, s := range n.raft.Voters() {
		c := g.members[string(s.ID)]
		if string(s.ID) == n.nodeID || c == nil || now-c.last > n.timing.Contact || c.report.Trouble != "" {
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
