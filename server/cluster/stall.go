package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/server/cluster/consensus"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// Heartbeats are small, so a leader can keep its quorum while its entries reach nobody. It notices that by their
// progress alone, whatever the cause.

const (
	// stallAfter is longer than it takes to notice that new connections fail, which decides whether a restart is safe.
	stallAfter  = 40 * time.Second
	intakeEvery = 4 * time.Second // how often the voters are asked while nothing is committed
)

// pending follows the leader's oldest uncommitted entries. Its times are readings of Clock.Boot.
type pending struct {
	mu       sync.Mutex
	commit   uint64 // the commit index at which they were first seen
	last     uint64 // the last index then; 0 if nothing is pending
	movedAt  time.Duration
	askedAt  time.Duration
	furthest map[string]consensus.Intake // by voter
}

// observe notes the leader's indexes, and reports whether it is time to ask the voters.
func (p *pending) observe(commit, last uint64, now time.Duration) (ask bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	switch {
	case last <= commit:
		p.last = 0
	case p.last == 0 || commit != p.commit:
		p.commit, p.last, p.movedAt, p.askedAt, p.furthest = commit, last, now, now, nil
	case now-p.askedAt >= intakeEvery:
		p.askedAt = now
		return true
	}
	return false
}

// note counts a voter's intake as progress if it is further than ever before, so a retry that fails again is none.
// Neither is the intake of a voter that already has the entries.
func (p *pending) note(voter string, i consensus.Intake, now time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()

	before, known := p.furthest[voter]
	if known && (before.Last >= p.last || !i.After(before)) {
		return
	}
	if known && (i.Last > before.Last || i.Incoming > heartbeatBytes) {
		p.movedAt = now
	}
	if p.furthest == nil {
		p.furthest = map[string]consensus.Intake{}
	}
	p.furthest[voter] = i
}

const heartbeatBytes = 1 << 10 // more than a heartbeat takes

func (p *pending) isStalled(now time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.last != 0 && now-p.movedAt >= stallAfter
}

// watchPending also runs before a new leader is ready, because its first entry can be stuck too.
func (n *Node) watchPending(g *leadership) {
	ask := g.pending.observe(n.raft.CommitIndex(), n.raft.LastIndex(), n.clock.Boot())
	stalled := g.pending.isStalled(n.clock.Boot())
	if was := n.stalled.Swap(stalled); stalled && !was {
		n.log.Error("no change is being committed, because the voters are not storing this leader's entries")
	}
	if !ask {
		return
	}

	for _, s := range n.raft.Voters() {
		if string(s.ID) == n.nodeID {
			continue
		}
		n.tasks.Go(func() {
			ctx, cancel := context.WithTimeout(g.ctx, intakeEvery)
			defer cancel()
			i, err := rpc.Call[consensus.Intake](ctx, n.transport, string(s.Address), methodIntake, empty{})
			if err == nil {
				g.pending.note(string(s.ID), i, n.clock.Boot())
			}
		})
	}
}
