package chaos

import (
	"context"
	"errors"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// rekeying is one operator's rekey. The responses report which set of shares is current, and the final check verifies
// that this set unseals.
type rekeying struct {
	*run
	n      *node
	c      *client.Client
	shares []kms.SensitiveString // the new shares
}

func rekeyCarelessly(how mistake) action {
	return func(r *run, n *node, _ int) error {
		if len(r.ceremony) > 0 {
			return errSkip
		}
		k := &rekeying{run: r, n: n, c: r.users.root.clientFor(n)}
		terms := ceremony.CollectRequest{Ceremony: ceremony.KindRekey, Shares: 3, Threshold: 2}
		steps := []command{r.maybeCollectShares(how, terms, k.begin), k.prove, k.finish}
		if how == outOfOrder {
			steps = append(steps, k.cancel, pick(r.rng, k.begin, k.finish))
			r.rng.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
		}
		faulty := r.rng.IntN(len(steps))
		if how == collected {
			faulty = 0
		}
		for i, step := range steps {
			slip := noMistake
			if i == faulty {
				slip = how
			}
			if _, err := r.perform("rekey", slip, n, k.withNewShares(step, i > 0 && slip == wrongShares)); err != nil {
				return err
			}
		}
		return nil
	}
}

// withNewShares returns the given step if the parameter wrong is false. Otherwise it returns a step that tries to
// finish the rekey with the holders' wrong shares.
func (k *rekeying) withNewShares(step command, wrong bool) command {
	if !wrong {
		return step
	}
	return func(ctx context.Context, h shareHolders) error {
		return h(func(shares []kms.SensitiveString) error { return k.finishWith(ctx, shares) })
	}
}

func (k *rekeying) begin(ctx context.Context, h shareHolders) error {
	return h(func(shares []kms.SensitiveString) error {
		a, err := k.c.Rekey(ctx, &ceremony.RekeyRequest{Shares: 3, Threshold: 2, KeyShares: shares})
		if err == nil {
			k.shares = a.Shares
			k.keepShares(a.Shares)
		}
		return err
	})
}

func (k *rekeying) prove(ctx context.Context, _ shareHolders) error {
	_, err := k.c.RekeyProve(ctx, &ceremony.KeySharesRequest{KeyShares: k.latestShares()[:1]})
	return err
}

func (k *rekeying) finish(ctx context.Context, _ shareHolders) error {
	return k.finishWith(ctx, k.latestShares())
}

func (k *rekeying) cancel(ctx context.Context, _ shareHolders) error { return k.c.RekeyCancel(ctx) }

// latestShares returns the new shares, or the last set that was handed out if there are no new shares.
func (k *rekeying) latestShares() (shares []kms.SensitiveString) {
	if k.shares != nil {
		return k.shares
	}
	k.withLock(func(*check.History) { shares = k.run.shares[len(k.run.shares)-1] })
	return shares
}

// finishWith tries to finish the rekey with shares. It records the outcome as a switch to the set that the first share
// belongs to.
func (k *rekeying) finishWith(ctx context.Context, shares []kms.SensitiveString) error {
	op := check.Op{Object: sharesObject, Verb: check.Write, Node: k.n.name, Begin: k.now()}
	k.withLock(func(*check.History) {
		for set, known := range k.run.shares {
			if known[0] == shares[0] {
				op.Value = check.Count(set)
			}
		}
	})
	_, err := k.c.RekeyFinish(ctx, &ceremony.KeySharesRequest{KeyShares: shares})
	if op.Outcome = outcome(err); op.Outcome == check.Refused {
		op.Outcome = check.Failed
	}
	k.record(&op)
	return err
}

// replaceRootKey creates a new access key for the root, which deletes the key that all clients are using.
func replaceRootKey(how mistake) action {
	return func(r *run, n *node, _ int) error {
		if !r.allUpgraded() {
			return errSkip
		}
		return r.withUsersPaused(func() error {
			r.rootReplaced = true
			do := r.maybeCollectShares(how, ceremony.CollectRequest{Ceremony: ceremony.KindRootAccessKey},
				func(ctx context.Context, h shareHolders) error { return r.newRootKey(ctx, n, h) })
			calls, err := r.perform("root-access-key", how, n, do)
			if err != nil {
				return err
			}
			return r.settle(calls)
		})
	}
}

func (r *run) newRootKey(ctx context.Context, n *node, h shareHolders) error {
	return h(func(shares []kms.SensitiveString) error {
		a, err := n.anonymousClient.CreateRootAccessKey(ctx, client.RootAccessKeyRequest{KeyShares: shares})
		if err == nil {
			r.users.root = r.identity(a.AccessKeyID, string(a.SecretAccessKey))
		}
		return err
	})
}

// asRoot wraps f. If f is refused after a ceremony that may have replaced the root's access key, the wrapper follows
// the manual's section "When the last root access key is lost".
func (r *run) asRoot(f func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		err := f(ctx)
		if codeOf(err) != kms.CodeUnauthenticated || !r.rootReplaced || !r.paused {
			return err
		}
		r.count("advice root-access-key")
		return errors.Join(err, r.newRootKey(ctx, r.pickHealthyNode(forkRand(r.rng)), r.withCorrectShares))
	}
}

// checkRootKey returns the cluster's refusal if the root's access key is invalid, as after a restore of a backup that
// is older than the key. The operator needs a valid key to follow advice such as 'operator allow'.
func (r *run) checkRootKey(ctx context.Context) error {
	if !r.rootReplaced {
		return nil
	}
	_, err := r.users.root.clientFor(r.pickHealthyNode(forkRand(r.rng))).Members(ctx)
	if codeOf(err) != kms.CodeUnauthenticated {
		return nil
	}
	return err
}
