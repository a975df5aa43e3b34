package cluster

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/internal/tick"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// leaseKeeper holds the freshness lease. The hot path, Lease, reads only one atomic pointer. All other accesses are
// rare.
type leaseKeeper struct {
	current atomic.Pointer[lease] // the current lease; nil if there is none
	// confirmedAt is the last time (by Clock.Boot) at which this node's state machine was up to date, as confirmed by
	// the leader. It is 0 before the first confirmation.
	confirmedAt atomic.Int64
	dropCount   atomic.Uint64 // number of times this node reported itself sealed or was quarantined

	siteBound atomic.Pointer[cachedSiteBound]

	pollNow chan struct{} // requests an immediate poll; capacity 1

	mu             sync.Mutex    // held to change current and dropCount together
	reportedBound  time.Duration // lease duration last reported to the leader; caps every lease; guarded by mu
	boundDecreases uint64        // number of times that the reported duration has decreased; guarded by mu
}

// lease certifies that this node's catalog contains every change that was acknowledged before the node asked the leader
// for the lease.
type lease struct {
	requestedAt time.Duration // Clock.Boot when the node asked for the lease
	bound       time.Duration // duration of the lease; a revocation waits at most this long for this node
}

// minPoll and maxPoll limit the interval at which a node renews its lease.
const (
	minPoll = 100 * time.Millisecond
	maxPoll = time.Second
)

// Lease returns nil while the freshness lease is valid, and otherwise a KindNoLease or KindQuarantined error. A lease
// lasts for the shorter of two revocation bounds: the current one, and the one in force when the lease was taken.
func (n *Node) Lease() error {
	if n.leaseLeft() > 0 {
		return nil
	}
	return n.noLeaseError()
}

// leaseLeft returns the remaining duration of the lease, or 0 if there is none.
func (n *Node) leaseLeft() time.Duration {
	l := n.lease.current.Load()
	if l == nil {
		return 0
	}
	return max(0, l.requestedAt+min(l.bound, n.Bound())-n.clock.Boot())
}

func (n *Node) noLeaseError() error {
	switch {
	case n.whyQuarantined() != "":
		return rpc.Errorf(rpc.KindQuarantined, "%s", n.whyQuarantined())
	case n.diskTrouble() != "":
		return rpc.Errorf(rpc.KindNoLease, "this node cannot keep up with the leader: %s", n.diskTrouble())
	case n.rejectedReason.Load() != nil:
		return rpc.Errorf(rpc.KindNoLease, "this node has no place in the cluster: %s", *n.rejectedReason.Load())
	case n.lease.current.Load() == nil:
		return rpc.Errorf(rpc.KindNoLease, "this node has not yet learned from the leader that it is up to date")
	case n.raft.LeaderName() == "":
		return rpc.Errorf(rpc.KindNoLease, "this node has heard of no leader for longer than the revocation bound")
	}
	return rpc.Errorf(rpc.KindNoLease, "the leader has not confirmed for longer than the revocation bound that this node is up to date")
}

// renewLease takes a lease from p, the leader's response to a poll. The catalog must already have reached p.Index.
//
// Since it sent the poll, the node may have reported that it is sealed or that its leases are shorter. renewLease then
// does nothing. A leader that got such a report may complete a revocation without waiting for this lease to expire.
func (n *Node) renewLease(p pollResult) {
	k := &n.lease
	k.mu.Lock()
	defer k.mu.Unlock()
	if p.bound == 0 || p.dropCount != k.dropCount.Load() || p.boundDecreases != k.boundDecreases ||
		n.cfg.Opened.Sealed() ||
		n.whyQuarantined() != "" {
		return
	}
	if old := k.current.Load(); old == nil || p.sentAt > old.requestedAt {
		if opened := n.cfg.Opened.OpenedIndex(); p.confirmed != nil && opened != 0 { // A sealed catalog has none.
			p.confirmed(opened)
		}
		k.current.Store(&lease{requestedAt: p.sentAt, bound: min(p.bound, k.reportedBound)})
	}
}

// ownBound returns the revocation bound that this node reports, which is 0 while it is sealed. A sealed node does not
// know the current bound, serves nothing and takes no lease from its polls, so the leader need not wait for it.
func (n *Node) ownBound() time.Duration { return n.unlessSealed(n.Bound) }

func (n *Node) unlessSealed(read func() time.Duration) time.Duration {
	if n.cfg.Opened.Sealed() {
		return 0
	}
	bound := read()
	if n.cfg.Opened.Sealed() { // The node may have been sealed while the bound was read.
		return 0
	}
	return bound
}

// noteReportedBound records the lease duration that this node is about to report to the leader. It shortens the current
// lease to that duration, because from now on a revocation waits only that long for this node. It returns
// k.boundDecreases, with which renewLease detects a later decrease.
func (k *leaseKeeper) noteReportedBound(bound time.Duration) (lowered uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if bound < k.reportedBound {
		k.boundDecreases++
	}
	k.reportedBound = bound
	if l := k.current.Load(); bound == 0 {
		k.current.Store(nil)
	} else if l != nil && l.bound > bound {
		k.current.Store(&lease{requestedAt: l.requestedAt, bound: bound})
	}
	return k.boundDecreases
}

// dropLease ends the lease and prevents polls in flight from granting a new lease.
func (n *Node) dropLease() {
	n.lease.mu.Lock()
	defer n.lease.mu.Unlock()
	n.lease.dropCount.Add(1)
	n.lease.current.Store(nil)
}

// keepLease polls the leader continually, and more often while there is no lease.
func (n *Node) keepLease() {
	var seen reportedConditions
	var unreached []pollResult
	for {
		interval := minPoll
		p, err := n.polls.Ask(n.ctx)
		if err == nil {
			err = n.forgetFailover() // Only a new poll may do that, because an earlier one may predate a pledge.
		}
		if err == nil {
			err = n.catchUpAndRenew(p)
			if err == nil {
				unreached = nil
			} else if len(unreached) < maxUnreachedPolls {
				unreached = append(unreached, p)
			}
		}
		unreached = n.renewLate(unreached)
		if err == nil && n.Lease() == nil || n.cfg.Opened.Sealed() {
			interval = min(max(n.Bound()/10, minPoll), maxPoll, n.timing.Contact/4)
		}
		n.emitConditionChanges(&seen)
		select {
		case <-tick.Next(interval):
		case <-n.lease.pollNow:
		case <-n.ctx.Done():
			return
		}
	}
}

// Unsealed makes the node request a lease immediately instead of at its next poll.
func (n *Node) Unsealed() {
	select {
	case n.lease.pollNow <- struct{}{}:
	default:
	}
}

// catchUpAndRenew waits until this node has applied the log up to the index in the leader's response p, and then renews
// the lease.
func (n *Node) catchUpAndRenew(p pollResult) error {
	ctx, cancel := context.WithTimeout(n.ctx, n.timing.Confirm)
	defer cancel()
	if err := n.fsm.Wait(ctx, p.Index); err != nil {
		return err
	}
	n.lease.confirmedAt.Store(max(n.lease.confirmedAt.Load(), int64(p.sentAt)))
	if n.id.needsRecheck.Swap(false) {
		n.transport.Recheck()
	}
	n.raft.CatchUp(ctx, p.Last, p.sentAt)
	if err := n.waitView(ctx, p.Index); err != nil {
		return err
	}
	n.renewLease(p)
	return nil
}

const maxUnreachedPolls = 64 // about a minute of them

// renewLate is given the polls whose indexes this node did not reach in time, oldest first. It renews the lease from
// the newest that the node has reached by now, and returns the later ones. A node that keeps up, but always seconds
// behind the leader, gets its leases in this way. A poll is of no use in a later term, because a failover gives the
// same indexes to other entries.
func (n *Node) renewLate(polls []pollResult) []pollResult {
	reached := n.cfg.Opened.OpenedIndex()
	polls = slices.DeleteFunc(polls, func(p pollResult) bool { return p.term != n.raft.CurrentTerm() })
	for i, p := range slices.Backward(polls) {
		if p.Index <= reached {
			_ = n.catchUpAndRenew(p) // The next poll tries again.
			return polls[i+1:]
		}
	}
	return polls
}

// stateIsRecent reports whether this node's state is recent enough to be used for refusing peers.
func (n *Node) stateIsRecent() bool {
	sent := n.lease.confirmedAt.Load()
	return sent != 0 && n.clock.Boot()-time.Duration(sent) < n.timing.Contact
}

// leaseOf returns the duration of the lease that poll q may grant.
func leaseOf(q pollRequest) time.Duration { return time.Duration(q.Bound) * time.Millisecond }

// lag returns the time since the leader last confirmed that this node is current, or 0 if it never has.
func (n *Node) lag() time.Duration {
	if sent := n.lease.confirmedAt.Load(); sent != 0 {
		return n.clock.Boot() - time.Duration(sent)
	}
	return 0
}

// noteCommonBound notes the setting revocation_bound, and returns its longest value that a lease may still have.
func (n *Node) noteCommonBound() time.Duration {
	return n.longBound.note(n.unlessSealed(n.cfg.RevocationBound), n.clock.Boot())
}

// longestBound remembers the longest recent revocation bound, for as long as a lease taken under it may last.
type longestBound struct {
	mu          sync.Mutex
	bound       time.Duration // guarded by mu
	lastInForce time.Duration // boot time at which bound was last in force; guarded by mu
}

// note records the current bound and returns the longest bound that a lease may still have.
func (l *longestBound) note(bound, now time.Duration) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if bound >= l.bound || now-l.lastInForce > l.bound {
		l.bound, l.lastInForce = bound, now
	}
	return l.bound
}
