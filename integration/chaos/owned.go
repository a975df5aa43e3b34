package chaos

import (
	"context"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
)

// ownedKey is a key that the schedule itself creates, rotates and deletes. The simulated users do not touch it. A step
// selects it with its amount: 0 is the newest key, 1 the one before.
type ownedKey struct {
	id          string
	ciphertexts []ciphertext // one for each version of the key
	unwanted    bool         // The owner's most recent request was to delete the key.
}

// fromLast returns the element that is back positions before the last one. It stops at the first element, and returns
// nil for an empty list.
func fromLast[T any](list []*T, back int) *T {
	if len(list) == 0 {
		return nil
	}
	return list[max(0, len(list)-1-max(0, back))]
}

// tryChange makes a change on behalf of the director, with a few retries because faults may be active.
func (r *run) tryChange(f change) error {
	return r.retryChange(context.Background(), r.rng, someAttempts, &check.Op{}, f)
}

func newOwnedKey(r *run, _ *node, _ int) error {
	k := &ownedKey{}
	if r.tryChange(newKey("", &k.id)) != nil {
		return errSkip
	}
	r.owned = append(r.owned, k)
	r.encryptUnder(k)
	return nil
}

func (r *run) encryptUnder(k *ownedKey) {
	c := ciphertext{key: k.id, plaintext: []byte(r.users.unique())}
	err := r.tryChange(func(ctx context.Context, at *client.Client, o ...client.Option) error {
		a, err := at.Encrypt(ctx, &kms.EncryptRequest{KeyID: k.id, Plaintext: c.plaintext}, o...)
		if err == nil {
			c.blob = a.CiphertextBlob
		}
		return err
	})
	if c.made = r.now(); err == nil {
		k.ciphertexts = append(k.ciphertexts, c)
	}
}

// onOwnedKey turns a change to an owned key into an action. The step counts as skipped unless the change is
// acknowledged.
func onOwnedKey(f func(*run, *ownedKey) error) action {
	return func(r *run, _ *node, which int) error {
		if k := fromLast(r.owned, which); k == nil || f(r, k) != nil {
			return errSkip
		}
		return nil
	}
}

func (r *run) rotateKey(k *ownedKey) error {
	defer r.encryptUnder(k)
	return r.tryChange(func(ctx context.Context, c *client.Client, o ...client.Option) error {
		_, err := c.RotateKeyOnDemand(ctx, &kms.KeyRequest{KeyID: k.id}, o...)
		return err
	})
}

func (r *run) deleteKey(k *ownedKey) error {
	op, days := check.Op{}, int(check.Window/day)
	err := r.retryChange(context.Background(), r.rng, someAttempts, &op,
		func(ctx context.Context, c *client.Client, o ...client.Option) error {
			q := &kms.ScheduleKeyDeletionRequest{KeyID: k.id, PendingWindowInDays: &days}
			_, err := c.ScheduleKeyDeletion(ctx, q, o...)
			return err
		})
	if op.Outcome == check.Done || op.Outcome == check.Unknown {
		r.recordDeletionWish(k, check.Scheduled)
	}
	return err
}

func (r *run) cancelDeletion(k *ownedKey) error {
	err := r.tryChange(func(ctx context.Context, c *client.Client, o ...client.Option) error {
		_, err := c.CancelKeyDeletion(ctx, &kms.KeyRequest{KeyID: k.id}, o...)
		return err
	})
	if err == nil {
		r.recordDeletionWish(k, check.Cancelled)
	}
	return err
}

func (r *run) recordDeletionWish(k *ownedKey, w check.Intent) {
	k.unwanted = w != check.Cancelled
	r.tracef("the deletion of %s is %s", k.id, w)
	r.count("deletion " + string(w))
	d := check.Deletion{Key: k.id, Wish: w, At: r.calendar()}
	r.withLock(func(h *check.History) { h.Deletions = append(h.Deletions, d) })
}

// cancelRevivedDeletions cancels the deletions that a restore or a recovery has brought back, as the manual instructs.
func (r *run) cancelRevivedDeletions(ctx context.Context) error {
	for _, k := range r.owned {
		if k.unwanted {
			continue
		}
		state, err := r.stateOf(ctx, k.id)
		if state == kms.StatePendingDeletion {
			err = r.cancelDeletion(k)
		}
		if !isFinal(err) {
			return err
		}
	}
	return nil
}

func (r *run) stateOf(ctx context.Context, key string) (kms.KeyState, error) {
	a, err := r.users.root.at(r.seats[0]).DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: key})
	if err != nil {
		return "", err
	}
	return a.Key.KeyState, nil
}

const day = 24 * time.Hour
