package chaos

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
)

func removeMember(ctx context.Context, c *client.Client, n *node) error {
	return countCall(&n.removals, func() error { return c.RemoveMember(ctx, &kms.RemoveMemberRequest{Name: n.name}) })
}

func demoteMember(ctx context.Context, c *client.Client, n *node) error {
	return countCall(&n.demotions, func() error { return c.DemoteMember(ctx, &kms.MemberRequest{Name: n.name}) })
}

// countCall increments the counter and then makes a call. It undoes the increment if the response says that the call
// had no effect.
func countCall(calls *atomic.Int32, call func() error) error {
	calls.Add(1)
	err := call()
	if how := outcome(err); how == check.Failed || how == check.Refused {
		calls.Add(-1)
	}
	return err
}

// demoteOrRemoveFunc demotes or removes a node.
type demoteOrRemoveFunc func(context.Context, *client.Client, *node) error

// demoteOrRemove returns a function that builds an action for a given operator mistake. The action demotes or removes a
// healthy member. If the mistake is outOfOrder, the action first kills other voters, and then waits for the step's
// amount in milliseconds.
func demoteOrRemove(ceremony string, call demoteOrRemoveFunc) func(mistake) action {
	return func(how mistake) action {
		return func(r *run, n *node, ms int) error {
			if how == outOfOrder {
				return r.demoteOrRemoveAfterFailures(ceremony, call, n, time.Duration(ms)*time.Millisecond)
			}
			if !r.tryMarkLost(n) {
				return errSkip
			}
			return r.demoteOrRemoveVia(r.pickHealthyNode(r.rng), ceremony, how, call, n)
		}
	}
}

func (r *run) demoteOrRemoveVia(asked *node, ceremony string, how mistake, call demoteOrRemoveFunc, n *node) error {
	c := r.users.root.clientFor(asked)
	_, err := r.perform(ceremony, how, asked, func(ctx context.Context, _ shareHolders) error {
		return call(ctx, c, n)
	})
	return err
}

// demoteOrRemoveAfterFailures kills as many voters as the cluster can spare, and then asks for one more voter to be
// demoted or removed. Whatever the response, the cluster must still accept changes while the killed voters stay down.
func (r *run) demoteOrRemoveAfterFailures(ceremony string, call demoteOrRemoveFunc, n *node,
	after time.Duration) error {
	if err := r.healAll(); err != nil {
		return err
	}
	if !n.member.Load() || n.replica || !r.allUpgraded() || !r.tryMarkLost(n) {
		return errSkip
	}
	others := slices.DeleteFunc(slices.Clone(r.nodesByNumber[:r.schedule.Nodes]), func(m *node) bool { return m == n })
	if ceremony == "replace" {
		if err := replace(r, n, 0); err != nil {
			return err
		}
	}
	r.rng.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	dead, survivor := others[:len(others)/2], others[len(others)-1]
	for _, m := range dead {
		m.keptDown = true
	}
	if err := errors.Join(r.halt(pick(r.rng, Kill, PowerCut), dead...), r.runFor(after)); err != nil {
		return err
	}
	if err := r.demoteOrRemoveVia(pick(r.rng, n, survivor), ceremony, outOfOrder, call, n); err != nil {
		return err
	}
	err := r.retryUntilOK("keeping the majority", func(ctx context.Context) error {
		return r.users.touch(ctx, survivor)
	})
	for _, m := range dead {
		m.keptDown = false
	}
	return err
}

// replaceCarelessly returns an action that lets a new node join, and removes the old node without waiting until the new
// node is a voter.
func replaceCarelessly(how mistake) action {
	return func(r *run, n *node, ms int) error {
		after := time.Duration(ms) * time.Millisecond
		if how == outOfOrder {
			return r.demoteOrRemoveAfterFailures("replace", removeMember, n, after)
		}
		if err := replace(r, n, 0); err != nil {
			return err
		}
		if err := r.runFor(after); err != nil {
			return err
		}
		return r.demoteOrRemoveVia(r.pickHealthyNode(r.rng), "replace", how, removeMember, n)
	}
}

func takeLevelCarelessly(how mistake) action {
	return func(r *run, n *node, _ int) error {
		c := r.users.root.clientFor(n)
		_, err := r.perform("take-level", how, n, func(ctx context.Context, _ shareHolders) error {
			_, err := c.TakeLevel(ctx)
			return err
		})
		return err
	}
}

// allUpgraded reports whether every node runs this release.
func (r *run) allUpgraded() bool {
	return !slices.ContainsFunc(r.members(), func(n *node) bool { return n.runsOldRelease })
}
