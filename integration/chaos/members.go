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
	return counting(&n.removals, func() error { return c.RemoveMember(ctx, &kms.RemoveMemberRequest{Name: n.name}) })
}

func demoteMember(ctx context.Context, c *client.Client, n *node) error {
	return counting(&n.demotions, func() error { return c.DemoteMember(ctx, &kms.MemberRequest{Name: n.name}) })
}

// counting counts a call from its beginning, and takes that back if the answer says that it had no effect.
func counting(calls *atomic.Int32, call func() error) error {
	calls.Add(1)
	err := call()
	if how := outcome(err); how == check.Failed || how == check.Refused {
		calls.Add(-1)
	}
	return err
}

// ouster takes a node's vote, or its place.
type ouster func(context.Context, *client.Client, *node) error

// oust takes a healthy member out. Out of order, it does so the step's amount of milliseconds after others have died.
func oust(ceremony string, call ouster) func(slip) action {
	return func(how slip) action {
		return func(r *run, n *node, ms int) error {
			if how == outOfOrder {
				return r.oustBesideTheDead(ceremony, call, n, time.Duration(ms)*time.Millisecond)
			}
			if !r.spend(n) {
				return errSkip
			}
			return r.oustThrough(r.anyWell(r.rng), ceremony, how, call, n)
		}
	}
}

func (r *run) oustThrough(asked *node, ceremony string, how slip, call ouster, n *node) error {
	c := r.users.root.at(asked)
	_, err := r.perform(ceremony, how, asked, func(ctx context.Context, _ holders) error { return call(ctx, c, n) })
	return err
}

// oustBesideTheDead kills as many voters as the cluster can spare, and then asks for one more to be taken out. Whatever
// the answer is, the cluster must take changes while the dead stay dead.
func (r *run) oustBesideTheDead(ceremony string, call ouster, n *node, after time.Duration) error {
	if err := r.mend(); err != nil {
		return err
	}
	if !n.member.Load() || n.replica || !r.allCurrent() || !r.spend(n) {
		return errSkip
	}
	others := slices.DeleteFunc(slices.Clone(r.seats[:r.schedule.Nodes]), func(m *node) bool { return m == n })
	if ceremony == "replace" {
		if err := replace(r, n, 0); err != nil {
			return err
		}
	}
	r.rng.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	dead, survivor := others[:len(others)/2], others[len(others)-1]
	for _, m := range dead {
		m.off = true
	}
	if err := errors.Join(r.halt(pick(r.rng, Kill, PowerCut), dead...), r.pass(after)); err != nil {
		return err
	}
	if err := r.oustThrough(pick(r.rng, n, survivor), ceremony, outOfOrder, call, n); err != nil {
		return err
	}
	err := r.until("keeping the majority", func(ctx context.Context) error { return r.users.touch(ctx, survivor) })
	for _, m := range dead {
		m.off = false
	}
	return err
}

// replaceCarelessly lets a successor join, and removes the old node without waiting for the successor's vote.
func replaceCarelessly(how slip) action {
	return func(r *run, n *node, ms int) error {
		after := time.Duration(ms) * time.Millisecond
		if how == outOfOrder {
			return r.oustBesideTheDead("replace", removeMember, n, after)
		}
		if err := replace(r, n, 0); err != nil {
			return err
		}
		if err := r.pass(after); err != nil {
			return err
		}
		return r.oustThrough(r.anyWell(r.rng), "replace", how, removeMember, n)
	}
}

func takeLevelCarelessly(how slip) action {
	return func(r *run, n *node, _ int) error {
		c := r.users.root.at(n)
		_, err := r.perform("take-level", how, n, func(ctx context.Context, _ holders) error {
			_, err := c.TakeLevel(ctx)
			return err
		})
		return err
	}
}

// allCurrent reports whether every node runs this release, in a cluster that has left release 1 behind.
func (r *run) allCurrent() bool {
	return r.levelTaken(2) && !slices.ContainsFunc(r.members(), func(n *node) bool { return n.old })
}
