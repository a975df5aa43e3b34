package chaos

import (
	"context"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
)

// ownedKey is a key that the schedule itself makes, rotates and deletes. Users leave it alone. A step names it by its
// amount: 0 is the newest, 1 the one before.
type ownedKey struct {
	id          string
	ciphertexts []ciphertext // of each of its versions
	unwanted    bool         // its owner's last word was to delete it
}

// fromLast counts back from the end of a list, and stops at its beginning.
func fromLast[T any](list []*T, back int) *T {
	if len(list) == 0 {
		return nil
	}
	return list[max(0, len(list)-1-max(0, back))]
}

// tryChange makes a change for the director, amid the faults that there are.
func (r *run) tryChange(f change) error {
	return r.insist(context.Background(), r.rng, someAttempts, &check.Op{}, f)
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

// onOwnedKey makes an action of a change to a key. The step counts as skipped unless the change is acknowledged.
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
	err := r.insist(context.Background(), r.rng, someAttempts, &op,
		func(ctx context.Context, c *client.Client, o ...client.Option) error {
			q := &kms.ScheduleKeyDeletionRequest{KeyID: k.id, PendingWindowInDays: &days}
			_, err := c.ScheduleKeyDeletion(ctx, q, o...)
			return err
		})
	if op.Outcome == check.Done || op.Outcome == check.Unknown {
		r.wish(k, check.Scheduled)
	}
	return err
}

func (r *run) cancelDeletion(k *ownedKey) error {
	err := r.tryChange(func(ctx context.Context, c *client.Client, o ...client.Option) error {
		_, err := c.CancelKeyDeletion(ctx, &kms.KeyRequest{KeyID: k.id}, o...)
		return err
	})
	if err == nil {
		r.wish(k, check.Cancelled)
	}
	return err
}

func (r *run) wish(k *ownedKey, w check.Wish) {
	k.unwanted = w != check.Cancelled
	r.say("the deletion of %s is %s", k.id, w)
	r.count("deletion " + string(w))
	d := check.Deletion{Key: k.id, Wish: w, At: r.calendar()}
	r.note(func(h *check.History) { h.Deletions = append(h.Deletions, d) })
}

// review cancels the deletions that a restore or a recovery has brought back, as the manual says.
func (r *run) review(ctx context.Context) error {
	for _, k := range r.owned {
		if k.unwanted {
			continue
		}
		state, err := r.stateOf(ctx, k.id)
		if state == kms.StatePendingDeletion {
			err = r.cancelDeletion(k)
		}
		if !final(err) {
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
