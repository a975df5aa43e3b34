package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/internal/tick"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// minPoll and maxPoll limit the interval at which a node renews its lease.
const (
	minPoll = 100 * time.Millisecond
	maxPoll = time.Second
)

// Lease returns nil while the freshness lease is valid, and otherwise a KindNoLease or KindQuarantined error. A lease
// lasts for the shorter of two revocation bounds: the current one, and the one in force when the lease was taken.
func (n *Node) Lease() error {
	if n.lease.Left() > 0 {
		return nil
	}
	return n.noLeaseError()
}

func (n *Node) noLeaseError() error {
	switch {
	case n.whyQuarantined() != "":
		return rpc.Errorf(rpc.KindQuarantined, "%s", n.whyQuarantined())
	case n.diskTrouble() != "":
		return rpc.Errorf(rpc.KindNoLease, "this node cannot keep up with the leader: %s", n.diskTrouble())
	case n.rejectedReason.Load() != nil:
		return rpc.Errorf(rpc.KindNoLease, "this node is not admitted to the cluster: %s", *n.rejectedReason.Load())
	case n.lease.Period().Bound == 0:
		return rpc.Errorf(rpc.KindNoLease, "the leader has not yet confirmed that this node is up to date")
	case n.raft.LeaderName() == "":
		return rpc.Errorf(rpc.KindNoLease,
			"this node has had no contact with a leader for longer than the revocation bound")
	}
	return rpc.Errorf(rpc.KindNoLease, "the leader has not confirmed within the revocation bound that this node "+
		"is up to date")
}

// renewLease takes a lease from p, the leader's response to a poll. The catalog must already have reached p.Index.
func (n *Node) renewLease(p pollResult) {
	opened := n.cfg.Opened.OpenedIndex() // A sealed catalog has none.
	renewed := n.lease.Renew(p.request, func() bool { return !n.cfg.Opened.Sealed() && n.whyQuarantined() == "" })
	if renewed && opened != 0 {
		p.confirmed(opened)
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
		if n.leaseReturned.Load() { // That is no loss to report.
			return
		}
		n.emitConditionChanges(&seen)
		select {
		case <-tick.Next(interval):
		case <-n.pollNow:
		case <-n.ctx.Done():
			return
		}
	}
}

// returnLease ends this node's lease for good, and tells the leader with a poll that asks for none. If the poll is
// lost, the leader treats the node like one that has crashed.
func (n *Node) returnLease() {
	n.leaseReturned.Store(true)
	n.lease.Drop()
	ctx, cancel := context.WithTimeout(n.ctx, n.timing.ElectionTimeout)
	defer cancel()
	for n.raft.LeaderName() != n.name {
		// A leader that has just taken over from this node may not be ready yet.
		if _, err := n.polls.Ask(ctx); rpc.KindOf(err) != rpc.KindNotLeader || !transport.Pause(ctx, rpc.RetryGap) {
			return
		}
	}
}

// Unsealed makes the node request a lease immediately instead of at its next poll.
func (n *Node) Unsealed() {
	select {
	case n.pollNow <- struct{}{}:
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
	n.confirmedAt.Store(max(n.confirmedAt.Load(), int64(p.request.Start)))
	n.replayed.Store(nil) // LoggedState no longer needs that copy of the state.
	if n.id.needsRecheck.Swap(false) {
		n.transport.Recheck()
	}
	n.raft.CatchUp(ctx, p.Last, p.request.Start)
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
	sent := n.confirmedAt.Load()
	return sent != 0 && n.clock.Boot()-time.Duration(sent) < n.timing.Contact
}

// leaseOf returns the duration of the lease that poll q may grant.
func leaseOf(q pollRequest) time.Duration { return time.Duration(q.Bound) * time.Millisecond }

// lag returns the time since the leader last confirmed that this node is current, or 0 if it never has.
func (n *Node) lag() time.Duration {
	if sent := n.confirmedAt.Load(); sent != 0 {
		return n.clock.Boot() - time.Duration(sent)
	}
	return 0
}

// noteCommonBound notes the setting revocation_bound, and returns its longest value that a lease may still have.
func (n *Node) noteCommonBound() time.Duration {
	return n.longBound.Note(n.unlessSealed(n.cfg.RevocationBound), n.clock.Boot())
}
