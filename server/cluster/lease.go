package cluster

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/internal/tick"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// leaseKeeper holds the freshness lease. Lease reads one atomic pointer; everything else is rare.
type leaseKeeper struct {
	now   atomic.Pointer[lease] // nil: none
	fresh atomic.Int64          // boot time at which the newest poll was sent whose index the state machine has applied; 0: none
	seals atomic.Uint64         // counts the times this node reported itself sealed or was quarantined

	wanted chan struct{} // capacity 1: a poll is due at once

	mu       sync.Mutex    // held to change now and seals together
	reported time.Duration // guarded by mu: the bound of the newest report; no lease is longer
	lowered  uint64        // guarded by mu: counts the reports with a shorter bound than the one before
}

// lease says that everything acknowledged before sent is opened here.
type lease struct {
	sent  time.Duration // boot time
	bound time.Duration // as reported with the poll: the leader waits so long for this node
}

// minPoll and maxPoll bound how often a node renews its lease by itself.
const (
	minPoll = 100 * time.Millisecond
	maxPoll = time.Second
)

// Lease returns nil while the freshness lease holds, else KindNoLease or KindQuarantined. A lease
// lasts the bound that was in force when it was taken, or the bound now, whichever is less.
func (n *Node) Lease() error {
	if n.leaseLeft() > 0 {
		return nil
	}
	return n.noLease()
}

// leaseLeft returns how long the lease holds still; 0 when there is none.
func (n *Node) leaseLeft() time.Duration {
	l := n.lease.now.Load()
	if l == nil {
		return 0
	}
	return max(0, l.sent+min(l.bound, n.cfg.Bound())-n.clock.Boot())
}

func (n *Node) noLease() error {
	switch {
	case n.quarantined() != "":
		return rpc.Errorf(rpc.KindQuarantined, "%s", n.quarantined())
	case n.diskTrouble() != "":
		return rpc.Errorf(rpc.KindNoLease, "this node cannot keep up with the leader: %s", n.diskTrouble())
	case n.rejectedReason.Load() != nil:
		return rpc.Errorf(rpc.KindNoLease, "this node has no place in the cluster: %s", *n.rejectedReason.Load())
	case n.lease.now.Load() == nil:
		return rpc.Errorf(rpc.KindNoLease, "this node has not yet learned from the leader that it is up to date")
	case n.raft.LeaderName() == "":
		return rpc.Errorf(rpc.KindNoLease, "this node has heard of no leader for longer than the revocation bound")
	}
	return rpc.Errorf(rpc.KindNoLease, "the leader has not confirmed for longer than the revocation bound that this node is up to date")
}

// renew takes a lease from a poll whose index is opened. It does nothing when the node reported
// itself sealed, or a shorter bound, since the poll was sent: whoever was told so does not wait for
// this node, or not that long, whatever was reported after that.
func (n *Node) renew(p polled) {
	k := &n.lease
	k.mu.Lock()
	defer k.mu.Unlock()
	if p.bound == 0 || p.seals != k.seals.Load() || p.lowered != k.lowered || n.cfg.Opened.Sealed() || n.quarantined() != "" {
		return
	}
	if old := k.now.Load(); old == nil || p.sent > old.sent {
		k.now.Store(&lease{sent: p.sent, bound: min(p.bound, k.reported)})
	}
}

// ownBound is the bound that this node reports: 0 while it is sealed. Then it does not know the one in force, serves nothing, and
// takes no lease from its polls, so that nobody waits for it.
func (n *Node) ownBound() time.Duration {
	if n.cfg.Opened.Sealed() {
		return 0
	}
	bound := n.cfg.Bound()
	if n.cfg.Opened.Sealed() { // meanwhile
		return 0
	}
	return bound
}

// report notes the bound that is about to be reported, and shortens the lease to it: from now on the
// leader waits no longer for this node than the report says. The number returned is for renew.
func (k *leaseKeeper) report(bound time.Duration) (lowered uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if bound < k.reported {
		k.lowered++
	}
	k.reported = bound
	if l := k.now.Load(); bound == 0 {
		k.now.Store(nil)
	} else if l != nil && l.bound > bound {
		k.now.Store(&lease{sent: l.sent, bound: bound})
	}
	return k.lowered
}

// dropLease ends the lease, and those that polls under way would give.
func (n *Node) dropLease() {
	n.lease.mu.Lock()
	defer n.lease.mu.Unlock()
	n.lease.seals.Add(1)
	n.lease.now.Store(nil)
}

// keepLease polls the leader all the time, more often while there is no lease.
func (n *Node) keepLease() {
	var seen condition
	for {
		interval := minPoll
		p, err := n.polls.Ask(n.ctx)
		if err == nil {
			err = n.settlePoll(p)
		}
		if err == nil && n.Lease() == nil || n.cfg.Opened.Sealed() {
			interval = min(max(n.cfg.Bound()/10, minPoll), maxPoll, n.timing.Contact/4)
		}
		n.look(&seen)
		select {
		case <-tick.Next(interval):
		case <-n.lease.wanted:
		case <-n.ctx.Done():
			return
		}
	}
}

// Unsealed has the node ask for its lease now, and not at its next poll.
func (n *Node) Unsealed() {
	select {
	case n.lease.wanted <- struct{}{}:
	default:
	}
}

// settlePoll waits until what a poll returned is shown here, then notes it.
func (n *Node) settlePoll(p polled) error {
	ctx, cancel := context.WithTimeout(n.ctx, n.timing.Confirm)
	defer cancel()
	if err := n.fsm.Wait(ctx, p.Index); err != nil {
		return err
	}
	n.lease.fresh.Store(int64(p.sent))
	if n.id.unjudged.Swap(false) {
		n.transport.Recheck()
	}
	n.raft.CatchUp(ctx, p.Last, p.sent)
	if err := n.waitView(ctx, p.Index); err != nil {
		return err
	}
	n.renew(p)
	return nil
}

// fresh reports whether this node's state is recent enough to refuse others on its word.
func (n *Node) fresh() bool {
	sent := n.lease.fresh.Load()
	return sent != 0 && n.clock.Boot()-time.Duration(sent) < n.timing.Contact
}

// leaseOf is the lease that a report's poll may give.
func leaseOf(q pollRequest) time.Duration { return time.Duration(q.Bound) * time.Millisecond }

// drift is what a member's clock may run slower than this one over a lease.
func drift(bound time.Duration) time.Duration { return bound/500 + 10*time.Millisecond }

// longest remembers the longest revocation bound in force, for as long as a lease under it may last.
type longest struct {
	mu    sync.Mutex
	bound time.Duration // guarded by mu
	seen  time.Duration // guarded by mu: boot time at which bound was last in force
}

// note records the bound in force now and returns the longest that a lease may still have.
func (l *longest) note(bound, now time.Duration) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if bound >= l.bound || now-l.seen > l.bound {
		l.bound, l.seen = bound, now
	}
	return l.bound
}
