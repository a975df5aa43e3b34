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
func (r *Replica) Resign(ctx context.Context) {
	r.resigned.Store(true)
	ctx, cancel := context.WithTimeout(ctx, 4*r.timing.ElectionTimeout)
	defer cancel()
	led := false
	for ; r.raft.State() == raft.Leader; led = true {
		if g := r.leadership.Load(); g != nil {
			if _, ok := r.successor(g, r.clock.Boot()); !ok {
				return
			}
			select {
			case <-r.handOver(stoppingReason):
			case <-ctx.Done():
			}
		}
		if !transport.Pause(ctx, rpc.RetryGap) {
			return
		}
	}
	for led && r.raft.LeaderName() == "" && transport.Pause(ctx, rpc.RetryGap) {
	}
}

// shouldStepDown says why another node would lead better, or "".
func (r *Replica) shouldStepDown() string {
	switch {
	case r.resigned.Load():
		return stoppingReason
	case r.quarantined() != "":
		return "this node is quarantined"
	case r.diskTrouble() != "":
		return "this node's log has trouble"
	case r.cfg.Opened.Sealed():
		return "this node is sealed"
	}
	return r.cfg.Unfit()
}

// handOver begins to give leadership to the fittest voter heard of lately, at most one attempt at a
// time and per election timeout. A sealed leader keeps it when all are sealed.
func (r *Replica) handOver(why string) <-chan struct{} {
	done := make(chan struct{})
	now := r.clock.Boot()
	g := r.leadership.Load()
	to, ok := raft.Server{}, false
	if g != nil {
		to, ok = r.successor(g, now)
	}
	last := r.handed.Load()
	if !ok || last != 0 && now-time.Duration(last) < 2*r.timing.ElectionTimeout || !r.handed.CompareAndSwap(last, int64(now)) {
		close(done)
		return done
	}
	r.log.Info("handing leadership over", "to", to.Address, "because", why)
	go func() {
		defer close(done)
		if err := r.raft.Transfer(r.ctx, to); err != nil {
			r.log.Warn("handing leadership over failed", "to", to.Address, "error", err)
		}
	}()
	return done
}

// successor picks a voter that was heard of within the contact time and is well: an unsealed one
// before a sealed one, then the one that has applied most. A sealed leader has no sealed successor, unless it is stopping.
func (r *Replica) successor(g *leadership, now time.Duration) (best raft.Server, ok bool) {
	var found pollRequest
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, s := range r.raft.Voters() {
		c := g.members[string(s.ID)]
		if string(s.ID) == r.nodeID || c == nil || now-c.last > r.timing.Contact || c.report.Trouble != "" {
			continue
		}
		q := c.report
		if q.Sealed && r.cfg.Opened.Sealed() && !r.resigned.Load() {
			continue
		}
		better := found.Sealed && !q.Sealed || found.Sealed == q.Sealed && q.Applied > found.Applied
		if !ok || better {
			best, found, ok = s, q, true
		}
	}
	return best, ok
}
