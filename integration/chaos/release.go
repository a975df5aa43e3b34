package chaos

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// releaseAdvice appears in a node's warning while deletions are held or the cluster's time is ahead of the clocks.
const releaseAdvice = "lockstep operator snapshot release"

// release releases held deletions as the manual instructs. The step is skipped if faults prevent that.
func release(r *run, _ *node, _ int) error {
	if !r.allCurrent() || r.reviewAndRelease(context.Background()) != nil {
		return errSkip
	}
	return nil
}

// reviewAndRelease reads the list of keys that a release would destroy. For each key, the owner either cancels the
// deletion or agrees to it. No other key may be destroyed.
func (r *run) reviewAndRelease(ctx context.Context) error {
	if err := r.cancelRevivedDeletions(ctx); err != nil {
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
			r.recordDeletionWish(k, check.Agreed)
		}
		if a, err = c.Release(ctx, &ceremony.ReleaseRequest{Agreed: a.List}); err == nil && !a.Released {
			return errNotConfirmed
		}
		return err
	}
}

// overdue returns the owned keys that the release would destroy, according to the response.
func (r *run) overdue(a *ceremony.ReleaseAnswer) []*ownedKey {
	return slices.DeleteFunc(slices.Clone(r.owned), func(k *ownedKey) bool {
		return !slices.ContainsFunc(a.Keys, func(held ceremony.HeldKey) bool {
			return held.Passed && strings.HasSuffix(held.ARN, k.id)
		})
	})
}

// releaseCarelessly releases without reviewing any key, either as a script written for release 2 would or with the
// current command.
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

// releaseByAdvice releases if a node advises it, which also corrects the cluster's time. It succeeds only once no node
// gives that advice.
func (r *run) releaseByAdvice(ctx context.Context) error {
	for _, n := range r.members() {
		h, err := n.anonymous.Health(ctx)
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
