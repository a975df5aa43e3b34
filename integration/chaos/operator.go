package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// inBackground runs an operator action while the schedule continues. The action may fail, because faults are active.
func (r *run) inBackground(what string, f func(context.Context) error) error {
	r.pendingActions.Add(1)
	r.operator.do(func(ctx context.Context) {
		defer r.pendingActions.Add(-1)
		err := f(ctx)
		if r.tracef("operator: %s: %v", what, err); err == nil {
			r.count("succeeded " + what)
		} else if codeOf(err) == kms.CodeInternal {
			r.withLock(func(h *check.History) { h.InternalError = "the operator's " + what + ": " + err.Error() })
		}
	})
	return nil
}

// callInBackground is like inBackground for a single call to a node that seems healthy.
func (r *run) callInBackground(what string, f func(context.Context, *client.Client) error) error {
	c := r.users.root.clientFor(r.pickHealthyNode(forkRand(r.rng)))
	return r.inBackground(what, func(ctx context.Context) error { return f(ctx, c) })
}

// ceremonyInBackground is like inBackground for a ceremony. Only one ceremony runs at a time.
func (r *run) ceremonyInBackground(what string, f func(context.Context) error) error {
	select {
	case r.ceremony <- struct{}{}:
	default:
		return errSkip
	}
	return r.inBackground(what, func(ctx context.Context) error {
		defer func() { <-r.ceremony }()
		return f(ctx)
	})
}

func seal(cluster bool) action {
	return func(r *run, n *node, _ int) error {
		return r.inBackground("seal", func(ctx context.Context) error {
			_, err := r.users.root.clientFor(n).Seal(ctx, &kms.SealRequest{Cluster: cluster})
			return err
		})
	}
}

func setBound(r *run, _ *node, ms int) error {
	rng := forkRand(r.rng)
	return r.inBackground("bound", func(ctx context.Context) error {
		return r.users.setBound(ctx, rng, time.Duration(ms)*time.Millisecond, rng.IntN(2) == 0)
	})
}

func transfer(r *run, n *node, _ int) error {
	return r.callInBackground("transfer", func(ctx context.Context, c *client.Client) error {
		_, err := c.TransferLeadership(ctx, &kms.TransferLeadershipRequest{Name: n.name})
		return err
	})
}

// remove removes a node from the cluster by mistake. The simulated operator in robot.go must bring the node back by
// following its messages.
func remove(r *run, n *node, _ int) error {
	if !r.tryMarkLost(n) {
		return errSkip
	}
	return r.callInBackground("remove", func(ctx context.Context, c *client.Client) error {
		return removeMember(ctx, c, n)
	})
}

func demote(r *run, n *node, _ int) error {
	if !r.tryMarkLost(n) {
		return errSkip
	}
	return r.callInBackground("demote", func(ctx context.Context, c *client.Client) error {
		return demoteMember(ctx, c, n)
	})
}

func (r *run) spare() *node { return r.nodesByNumber[r.schedule.Nodes] }

func (n *node) isLeavingOrReplica() bool { return n.leaving || n.replica }

// replace starts the spare machine in place of n. The node n is removed later, once the new node is a voter.
func replace(r *run, n *node, _ int) error {
	next := r.spare()
	if next.isLeavingOrReplica() || !r.tryMarkLost(n) {
		return errSkip
	}
	r.nodesByNumber[slices.Index(r.nodesByNumber, n)], r.nodesByNumber[r.schedule.Nodes], n.leaving = next, n, true
	return r.admit(next)
}

func addReplica(r *run, _ *node, _ int) error {
	if r.spare().isLeavingOrReplica() {
		return errSkip
	}
	r.spare().replica = true
	return r.admit(r.spare())
}

func (r *run) admit(n *node) error {
	n.member.Store(true)
	return errors.Join(allow(r, n, []string{1: n.name, 2: ""}), r.start(n))
}

func upgrade(r *run, n *node, _ int) error {
	if !n.runsOldRelease {
		return errSkip
	}
	return r.setRelease(n, false)
}

func downgrade(r *run, n *node, _ int) error {
	if n.runsOldRelease || !r.schedule.Upgrade || r.isAtNewestLevel() {
		return errSkip
	}
	return r.setRelease(n, true)
}

func (r *run) setRelease(n *node, old bool) error {
	n.runsOldRelease = old
	return errors.Join(n.Disk(DiskHealthy), r.halt(Stop, n))
}

func takeLevel(r *run, n *node, _ int) error {
	return r.inBackground("take-level", func(ctx context.Context) error {
		_, err := r.users.root.clientFor(n).TakeLevel(ctx)
		return err
	})
}

// sharesObject is the name under which package check tracks the key shares. Each rekey creates a new set of shares, and
// the object's value is the number of the set that currently unseals.
const sharesObject = "key shares"

func (r *run) keepShares(shares []kms.SensitiveString) (set int) {
	r.withLock(func(*check.History) { set, r.shares = len(r.shares), append(r.shares, shares[:2]) })
	return set
}

// withShares calls f with the newest set of key shares. Whenever f fails because the shares are superseded, withShares
// tries the next older set. It returns the index of the last set that it tried, and the error from f.
func (r *run) withShares(f func([]kms.SensitiveString) error) (set int, err error) {
	var sets [][]kms.SensitiveString
	r.withLock(func(*check.History) { sets = r.shares })
	for set = len(sets) - 1; ; set-- {
		if err = f(sets[set]); set == 0 || err == nil || kms.CodeOf(err) != kms.CodeShareSuperseded {
			return set, err
		}
	}
}

func (r *run) unseal(ctx context.Context, n *node) (set int, err error) {
	return r.withShares(func(shares []kms.SensitiveString) error {
		for _, share := range shares {
			_, err := n.anonymousClient.Unseal(ctx, client.UnsealRequest{Share: share, Cluster: r.schedule.Seed%4 == 0})
			if err != nil && kms.CodeOf(err) != kms.CodeShareDuplicate {
				return err
			}
		}
		return nil
	})
}

func rekey(r *run, n *node, _ int) error {
	kind, keepsSessions := r.rng.IntN(4), r.hasSites() && r.schedule.suspends()
	return r.rekeyAt(n, kind == 0, kind > 1 && r.isAtNewestLevel() && !keepsSessions)
}

func discardKeyring(r *run, n *node, _ int) error { return r.rekeyAt(n, false, true) }

func (r *run) rekeyAt(n *node, sharesOnly, discard bool) error {
	c := r.users.root.clientFor(n)
	return r.ceremonyInBackground("rekey", func(ctx context.Context) error {
		_ = c.RekeyCancel(ctx) // Cancel any earlier rekey that was interrupted.
		var next *ceremony.RekeyAnswer
		_, err := r.withShares(func(shares []kms.SensitiveString) (err error) {
			next, err = c.Rekey(ctx, &ceremony.RekeyRequest{Shares: 3, Threshold: 2, SharesOnly: sharesOnly, KeyShares: shares})
			return err
		})
		if err != nil {
			return err
		}
		op := check.Op{Object: sharesObject, Verb: check.Write, Value: check.Count(r.keepShares(next.Shares))}
		return r.callOnce(n, &op, func(o ...client.Option) error {
			_, err := c.RekeyFinish(ctx,
				&ceremony.KeySharesRequest{KeyShares: next.Shares, DiscardOldKeyring: discard}, o...)
			if err == nil && discard {
				r.count("succeeded discard")
			}
			return err
		})
	})
}

// checkDiscarded returns an error while a node may keep a keyring that a rekey has discarded.
func (r *run) checkDiscarded(ctx context.Context) error {
	s, err := r.users.root.clientFor(r.pickHealthyNode(r.rng)).RekeyStatus(ctx)
	if err == nil && s.Discard != nil && !s.Discard.Done && s.Pending == nil {
		return fmt.Errorf("%+v, with the old keys %+v", *s.Discard, s.OldKeys)
	}
	return err
}
