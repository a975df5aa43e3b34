package chaos

import (
	"context"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
)

// ownedKey is a key that the schedule's steps create, rotate and delete. The simulated users do not touch it.
// Step.Amount selects the key: 0 is the newest such key, 1 the second newest, and so on.
type ownedKey struct {
	id                string
	ciphertexts       []ciphertext // one for each version of the key
	deletionRequested bool         // whether the key's deletion was requested and not canceled since
}

// fromLast returns list[len(list)-1-back], or the first element if that index would be negative. It returns nil for an
// empty list.
func fromLast[T any](list []*T, back int) *T {
	if len(list) == 0 {
		return nil
	}
	return list[max(0, len(list)-1-max(0, back))]
}

// tryChange makes a change for a step of the schedule. It retries a few times, because faults may be active.
func (r *run) tryChange(f change) error {
	return r.retryChange(context.Background(), r.rng, someAttempts, &check.Op{}, f)
}

func newOwnedKey(r *run, _ *node, _ int) error {
	k := &ownedKey{}
	var q kms.CreateKeyRequest
	if newRand(r.schedule.Seed, 200+uint64(len(r.ownedKeys))).IntN(importOdds) == 0 {
		q.Origin = kms.OriginExternal
	}
	err := r.tryChange(newKey(q, &k.id))
	if err == nil && q.Origin == kms.OriginExternal {
		err = r.tryChange(r.importInto(k.id))
	}
	if err != nil {
		return errSkip
	}
	r.ownedKeys = append(r.ownedKeys, k)
	r.encryptUnder(k)
	return nil
}

func (r *run) encryptUnder(k *ownedKey) {
	c := ciphertext{key: k.id, plaintext: []byte(r.users.uniqueString())}
	err := r.tryChange(func(ctx context.Context, at *client.Client, o ...client.Option) error {
		a, err := at.Encrypt(ctx, &kms.EncryptRequest{KeyID: k.id, Plaintext: c.plaintext}, forRead(o)...)
		if err == nil {
			c.blob = a.CiphertextBlob
		}
		return err
	})
	if c.createdAt = r.now(); err == nil {
		k.ciphertexts = append(k.ciphertexts, c)
		r.writeOwnedSecret()
		r.users.registerOwned()
	}
}

// writeOwnedSecret adds a version to a secret that nothing destroys. Schedules change owned keys on both sides of a
// restore, so both histories write this secret, and merges must keep all of its values.
func (r *run) writeOwnedSecret() {
	r.users.edit(context.Background(), r.rng, r.users.ownedFolder, check.FolderCall{Action: check.PutSecret})
}

// onOwnedKey returns an action that calls f on the ownedKey that the step's amount selects. The step counts as skipped
// if f fails.
func onOwnedKey(f func(*run, *ownedKey) error) action {
	return func(r *run, _ *node, which int) error {
		if k := fromLast(r.ownedKeys, which); k == nil || f(r, k) != nil {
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
	op, days := check.Op{}, int(check.DeletionWindow/day)
	err := r.retryChange(context.Background(), r.rng, someAttempts, &op,
		func(ctx context.Context, c *client.Client, o ...client.Option) error {
			q := &kms.ScheduleKeyDeletionRequest{KeyID: k.id, PendingWindowInDays: &days}
			_, err := c.ScheduleKeyDeletion(ctx, q, o...)
			return err
		})
	if op.Outcome == check.Done || op.Outcome == check.Unknown {
		r.recordDeletionIntent(k, check.Scheduled)
	}
	return err
}

func (r *run) cancelDeletion(k *ownedKey) error {
	err := r.tryChange(func(ctx context.Context, c *client.Client, o ...client.Option) error {
		_, err := c.CancelKeyDeletion(ctx, &kms.KeyRequest{KeyID: k.id}, o...)
		return err
	})
	if err == nil {
		r.recordDeletionIntent(k, check.Cancelled)
	}
	return err
}

func (r *run) recordDeletionIntent(k *ownedKey, w check.Intent) {
	k.deletionRequested = w != check.Cancelled
	r.tracef("the deletion of %s is %s", k.id, w)
	r.count("deletion " + string(w))
	d := check.Deletion{Key: k.id, Intent: w, At: r.trueTime()}
	r.withLock(func(h *check.History) { h.Deletions = append(h.Deletions, d) })
}

// cancelRevivedDeletions cancels the deletions that a restore or a recovery has brought back, as the manual instructs.
func (r *run) cancelRevivedDeletions(ctx context.Context) error {
	for _, k := range r.ownedKeys {
		if k.deletionRequested {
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
	a, err := r.users.root.clientFor(r.nodesByNumber[0]).DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: key})
	if err != nil {
		return "", err
	}
	return a.Key.KeyState, nil
}

const day = 24 * time.Hour

// writeSecretAt writes the owned secret at one node, and so on that node's side of a cut.
func writeSecretAt(r *run, n *node, _ int) error {
	if !canWrite(n) {
		return errSkip
	}
	f := r.users.ownedFolder
	op := check.Op{Object: f.secret, Verb: check.Edit, Value: `{"n":` + r.users.uniqueString() + "}",
		Folder: check.FolderCall{Action: check.PutSecret}}
	_ = r.callOnce(n, &op, func(o ...client.Option) error { // The history has the result.
		return r.users.putSecret(context.Background(), r.users.root.clientFor(n), f, &op, append(o, client.WaitNone()))
	})
	return nil
}
