package chaos

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// releaseAdvice is in a node's warning while deletions are held, or the cluster's time is ahead of the clocks.
const releaseAdvice = "lockstep operator snapshot release"

// release follows the manual, if the faults let it.
func release(r *run, _ *node, _ int) error {
	if !r.allCurrent() || r.reviewAndRelease(context.Background()) != nil {
		return errSkip
	}
	return nil
}

// reviewAndRelease reads the list of what a release would destroy. The owner of each key on it either cancels the
// deletion or agrees to it. No other key may go.
func (r *run) reviewAndRelease(ctx context.Context) error {
	if err := r.review(ctx); err != nil {
		return err
	}
	c := r.users.root.at(r.seats[0])
	for changed := true; ; {
		a, err := c.Release(ctx, &ceremony.ReleaseRequest{DryRun: true})
		if err != nil {
			return err
		}
		overdue := r.overdue(a)
		if changed = changed && len(overdue) > 0 && r.rng.IntN(2) == 0; changed {
			if err := r.cancelDeletion(overdue[0]); err != nil {
				return err
			}
			continue
		}
		for _, k := range overdue {
			r.wish(k, check.Agreed)
		}
		if a, err = c.Release(ctx, &ceremony.ReleaseRequest{Agreed: a.List}); err == nil && !a.Released {
			return errAsked
		}
		return err
	}
}

// overdue returns the keys that an answer names as going with the release.
func (r *run) overdue(a *ceremony.ReleaseAnswer) []*ownedKey {
	return slices.DeleteFunc(slices.Clone(r.owned), func(k *ownedKey) bool {
		return !slices.ContainsFunc(a.Keys, func(held ceremony.HeldKey) bool {
			return held.Passed && strings.HasSuffix(held.ARN, k.id)
		})
	})
}

// releaseCarelessly releases without a look at any key, as a script of release 2 does or by today's command.
func releaseCarelessly(how slip) action {
	return func(r *run, n *node, _ int) error {
		if !r.allCurrent() {
			return errSkip
		}
		c, script := r.users.root.at(n), r.rng.IntN(2) == 0
		_, err := r.perform("release", how, n, func(ctx context.Context, _ holders) error {
			if script {
				return c.ReleaseRestored(ctx)
			}
			_, err := c.Release(ctx, &ceremony.ReleaseRequest{})
			return err
		})
		return err
	}
}

// releaseByAdvice releases if a node says so, which also mends the cluster's time. Then no node may say so any more.
func (r *run) releaseByAdvice(ctx context.Context) error {
	for _, n := range r.members() {
		h, err := n.stranger.Health(ctx)
		if err != nil {
			return err
		}
		if strings.Contains(h.Warning, releaseAdvice) {
			r.count("advice release")
			return errors.Join(errors.New(n.name+" says: "+h.Warning), r.reviewAndRelease(ctx))
		}
	}
	return nil
}
