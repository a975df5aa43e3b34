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
	if !r.allUpgraded() || r.reviewAndRelease(context.Background()) != nil {
		return errSkip
	}
	return nil
}

// reviewAndRelease releases the held deletions as a careful operator would. It first lists the keys that would be
// destroyed, and for each key either cancels the deletion or agrees to it. Only the agreed keys may then be destroyed.
func (r *run) reviewAndRelease(ctx context.Context) error {
	if err := r.cancelRevivedDeletions(ctx); err != nil {
		return err
	}
	c := r.users.root.clientFor(r.nodesByNumber[0])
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
			r.recordDeletionIntent(k, check.Agreed)
		}
		if a, err = c.Release(ctx, &ceremony.ReleaseRequest{Agreed: a.List}); err == nil && !a.Released {
			return errNotConfirmed
		}
		return err
	}
}

// overdue returns the keys in r.ownedKeys that are held and past their deletion date, according to the response.
// Releasing the held deletions would destroy these keys.
func (r *run) overdue(a *ceremony.ReleaseAnswer) []*ownedKey {
	return slices.DeleteFunc(slices.Clone(r.ownedKeys), func(k *ownedKey) bool {
		return !slices.ContainsFunc(a.Keys, func(held ceremony.HeldKey) bool {
			return held.Passed && strings.HasSuffix(held.ARN, k.id)
		})
	})
}

// releaseCarelessly returns an action that tries to release the held deletions without reviewing the keys.
func releaseCarelessly(how mistake) action {
	return func(r *run, n *node, _ int) error {
		if !r.allUpgraded() {
			return errSkip
		}
		c := r.users.root.clientFor(n)
		_, err := r.perform("release", how, n, func(ctx context.Context, _ shareHolders) error {
			_, err := c.Release(ctx, &ceremony.ReleaseRequest{})
			return err
		})
		return err
	}
}

// releaseByAdvice releases the held deletions if a node's warning advises that. Doing so also corrects the cluster's
// time if it is ahead. It returns an error as long as any node gives the advice, so a caller retries until the warning
// is gone.
func (r *run) releaseByAdvice(ctx context.Context) error {
	for _, n := range r.members() {
		h, err := n.anonymousClient.Health(ctx)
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
