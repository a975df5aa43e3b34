package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

// users simulates the applications and administrators of a run. They share only a few objects, so that their changes
// conflict.
type users struct {
	*run
	taskGroup
	root        *identity
	key         string // the key that is constantly described, rotated and used
	probeKey    string // a key that users.touch updates to test whether the cluster accepts changes
	rights      []*right
	rightKeys   []string      // the keys of all rights, spare rights and resources
	bound       time.Duration // the initial revocation bound
	serial      atomic.Int64
	folders     []*folder // owned by keepEditing while the users run
	ownedFolder *folder   // written by the steps of the schedule; see writeOwnedSecret
	kmip        kmipClient
	ownedNames  uint64    // the number of names that registerOwned has tried
	counted     []counted // owned by keepLoggingIn
	targets     []*target // set once approvals are on

	keys        []string     // ids of the keys created so far; guarded by mu
	signingKeys []string     // those of them that sign; guarded by mu
	ciphertexts []ciphertext // every ciphertext that the cluster returned; guarded by mu
}

type ciphertext struct {
	blob, plaintext    []byte
	key, node          string
	createdAt          time.Duration
	signature          bool // whether blob is a signature of plaintext
	byRoot             bool // whether root encrypted it; root uses only keys that are never disabled
	keyPredatesBackups bool // whether its key was created at the start and is never rotated
}

// These are the names under which package check tracks the objects that the users change. Each key that a user creates
// is an object too, and its name starts with createdKeyPrefix.
const (
	description      = "description"
	rotations        = "rotations"
	alias            = "alias/shared"
	createdKeyPrefix = "key number "
)

const (
	someAttempts = 3
	manyAttempts = 200
)

func (u *users) uniqueString() string { return fmt.Sprint(u.serial.Add(1)) }

// prepare creates the keys and rights that the users work on.
func (u *users) prepare() (err error) {
	rng := newRand(u.schedule.Seed, 4)
	u.bound = pick(rng, time.Second, 2*time.Second, 2*time.Second, 3*time.Second)
	if u.hasSites() {
		u.bound = 3 * time.Second // A lease must outlast a change of the leader across a slow link.
	}
	err = errors.Join(u.setBound(context.Background(), rng, u.bound, true),
		u.setUp(newKey(kms.CreateKeyRequest{}, &u.key)), u.setUp(newKey(kms.CreateKeyRequest{}, &u.probeKey)))
	u.keys = []string{u.key, u.probeKey}
	u.ownedFolder = newFolder("owned", u.key)
	if err == nil {
		err = u.addAppRole(countedRole, countedUses)
	}
	for _, kind := range u.pickRights(rng) {
		if err == nil {
			err = u.addRight(kind)
		}
	}
	return err
}

// setUp makes a change that sets up the run. It retries many times, and does not record the change as a check.Op.
func (u *users) setUp(f change) error {
	return u.retryChange(context.Background(), newRand(0, 0), manyAttempts, &check.Op{}, f)
}

func newKey(q kms.CreateKeyRequest, id *string) change {
	return func(ctx context.Context, c *client.Client, o ...client.Option) error {
		a, err := c.CreateKey(ctx, &q, o...)
		if err == nil {
			*id = a.Key.KeyID
		}
		return err
	}
}

func (u *users) setBound(ctx context.Context, rng *rand.Rand, bound time.Duration, waitAll bool) error {
	op := check.Op{Object: check.Bound, Verb: check.Write, Value: bound.String(), WaitAll: waitAll}
	return u.retryChange(ctx, rng, someAttempts, &op, func(ctx context.Context, c *client.Client,
		o ...client.Option) error {
		_, err := c.PutSetting(ctx, &kms.PutSettingRequest{Name: kms.SettingRevocationBound, Value: op.Value}, o...)
		return err
	})
}

func (u *users) start() {
	if u.targets != nil {
		u.startAttacks()
		return
	}
	rng := newRand(u.schedule.Seed, 5)
	for _, right := range u.rights {
		rng := forkRand(rng)
		u.do(func(ctx context.Context) { u.keepRevoking(ctx, rng, right) })
	}
	u.do(func(ctx context.Context) { u.generateLoad(ctx, rng) })
	// After a pause the users must not repeat their first choices.
	editing := newRand(u.schedule.Seed, 1000+uint64(u.serial.Load()))
	u.do(func(ctx context.Context) { u.keepEditing(ctx, editing) })
	registering := newRand(u.schedule.Seed, 1_000_000+uint64(u.serial.Load()))
	u.do(func(ctx context.Context) { u.keepRegistering(ctx, registering) })
	logins := newRand(u.schedule.Seed, 1<<32+uint64(u.serial.Load()))
	u.do(func(ctx context.Context) { u.keepLoggingIn(ctx, logins) })
}

// generateLoad starts user operations at random times, often two at once, without waiting for earlier operations to
// finish.
func (u *users) generateLoad(ctx context.Context, rng *rand.Rand) {
	// Limit concurrent changes, because each doubles the orderings that the linearizability check may have to try.
	changing := make(chan struct{}, 4)
	for transport.Pause(ctx, time.Duration(pick(rng, 0, 1)*rng.IntN(400_000))*time.Microsecond) {
		rng := forkRand(rng)
		n := pick(rng, u.members()...)
		switch kind := rng.IntN(8); {
		case kind < 2:
			u.Go(func() { _ = u.encrypt(ctx, rng, n, u.root, u.rotatedOrNewestKey(rng)) })
		case kind < 3:
			u.Go(func() { u.decrypt(ctx, rng, n) })
		case kind < 4:
			u.Go(func() { u.use(ctx, rng, n, pick(rng, u.rights...), rng.IntN(4) == 0) })
		case kind < 5 || len(changing) == cap(changing):
			u.Go(func() { _ = u.read(ctx, n, check.Op{Object: pick(rng, description, rotations, alias)}) })
		default:
			do, seed := pick(rng, u.updateDescription, u.updateDescription, u.rotate, u.createAlias, u.deleteAlias,
				u.createKey, u.createKey), rng.Uint64()
			// Sometimes two users make the same change at the same moment.
			for rival := range min(pick(rng, 1, 1, 2), cap(changing)-len(changing)) {
				changing <- struct{}{}
				u.Go(func() {
					object, err := do(ctx, newRand(seed, uint64(rival)))
					// Once the change is acknowledged, any node must show it.
					if <-changing; err == nil && object != "" {
						_ = u.read(ctx, n, check.Op{Object: object})
					}
				})
			}
		}
	}
}

// rotatedOrNewestKey returns either the key that is rotated or the newest key.
func (u *users) rotatedOrNewestKey(rng *rand.Rand) (id string) {
	u.withLock(func(*check.History) { id = pick(rng, u.key, u.keys[len(u.keys)-1]) })
	return id
}

func (u *users) updateDescription(ctx context.Context, rng *rand.Rand) (string, error) {
	op := check.Op{Object: description, Verb: check.Write, Value: u.uniqueString()}
	return op.Object, u.retryChange(ctx, rng, someAttempts, &op, func(ctx context.Context, c *client.Client,
		o ...client.Option) error {
		_, err := c.UpdateKeyDescription(ctx, &kms.UpdateKeyDescriptionRequest{KeyID: u.key, Description: op.Value}, o...)
		return err
	})
}

func (u *users) rotate(ctx context.Context, rng *rand.Rand) (string, error) {
	op := check.Op{Object: rotations, Verb: check.Add}
	return op.Object, u.retryChange(ctx, rng, someAttempts, &op, func(ctx context.Context, c *client.Client,
		o ...client.Option) error {
		_, err := c.RotateKeyOnDemand(ctx, &kms.KeyRequest{KeyID: u.key}, o...)
		return err
	})
}

func (u *users) deleteAlias(ctx context.Context, rng *rand.Rand) (string, error) {
	op := check.Op{Object: alias, Verb: check.Change}
	return op.Object, u.retryChange(ctx, rng, someAttempts, &op, func(ctx context.Context, c *client.Client,
		o ...client.Option) error {
		return c.DeleteAlias(ctx, &kms.DeleteAliasRequest{AliasName: alias}, o...)
	})
}

func (u *users) createAlias(ctx context.Context, rng *rand.Rand) (string, error) {
	op := check.Op{Object: alias, Verb: check.Create, Value: pick(rng, u.key, u.probeKey)}
	return op.Object, u.retryChange(ctx, rng, someAttempts, &op, func(ctx context.Context, c *client.Client,
		o ...client.Option) error {
		_, err := c.CreateAlias(ctx, &kms.CreateAliasRequest{AliasName: alias, TargetKeyID: op.Value}, o...)
		return err
	})
}

// createKey creates a key with a unique description. The final check counts the descriptions, which reveals a lost or
// duplicated key.
func (u *users) createKey(ctx context.Context, rng *rand.Rand) (string, error) {
	op, id := check.Op{Object: createdKeyPrefix + u.uniqueString(), Verb: check.Add}, ""
	q := kms.CreateKeyRequest{Description: op.Object}
	if rng.IntN(4) == 0 {
		q.KeySpec = kms.ECCNISTP256
		q.KeyUsage = kms.SignVerify
	}
	err := u.retryChange(ctx, rng, someAttempts, &op, newKey(q, &id))
	if err == nil {
		u.withLock(func(h *check.History) {
			u.keys = append(u.keys, id)
			h.KeysCreated[id] = op.End
			if q.KeyUsage == kms.SignVerify {
				u.signingKeys = append(u.signingKeys, id)
			}
		})
	}
	return "", err
}

func (u *users) read(ctx context.Context, n *node, op check.Op) error {
	c := u.root.clientFor(n)
	op.Verb = check.Read
	return u.callOnce(n, &op, func(o ...client.Option) error {
		switch op.Object {
		case rotations:
			q, original := &kms.ListKeyRotationsRequest{KeyID: u.key}, 0
			if u.hasSites() { // Only the full list has the versions that wait for a site.
				q.IncludeKeyMaterial, original = "ALL_KEY_MATERIAL", 1
			}
			a, err := c.ListKeyRotations(ctx, q, o...)
			if err == nil {
				op.Value = check.Count(len(a.Rotations) - original)
			}
			return err
		case alias:
			a, err := c.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: alias}, o...)
			if err == nil {
				op.Value = a.Key.KeyID
			}
			return err
		default:
			a, err := c.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: u.key}, o...)
			if err == nil {
				op.Value = a.Key.Description
			}
			return err
		}
	})
}

// encrypt encrypts a value through either the REST door or the AWS door, and records the ciphertext. With a signing
// key it signs the value instead.
func (u *users) encrypt(ctx context.Context, rng *rand.Rand, n *node, who *identity, key string) (err error) {
	c := ciphertext{key: key, node: n.name, plaintext: []byte(u.uniqueString()),
		keyPredatesBackups: key == u.probeKey || who != u.root}
	u.withLock(func(*check.History) { c.signature = slices.Contains(u.signingKeys, key) })
	if c.signature {
		c.blob, err = u.sign(ctx, n, c)
	} else if rng.IntN(4) == 0 {
		var a AWSMessage
		a, err = u.callAWS(ctx, n, who, "Encrypt", AWSMessage{KeyID: key, Plaintext: c.plaintext})
		c.blob = a.CiphertextBlob
	} else {
		_, err = u.call(n, func(o ...client.Option) error {
			a, err := who.clientFor(n).Encrypt(ctx, &kms.EncryptRequest{KeyID: key, Plaintext: c.plaintext}, o...)
			if err == nil {
				c.blob = a.CiphertextBlob
			}
			return err
		})
	}
	if c.createdAt, c.byRoot = u.now(), who == u.root; err == nil {
		u.withLock(func(*check.History) { u.ciphertexts = append(u.ciphertexts, c) })
	}
	return err
}

// decrypt asks n to decrypt the newest ciphertext that root has made. The ciphertext's key may be so new that it has
// not reached n yet.
func (u *users) decrypt(ctx context.Context, rng *rand.Rand, n *node) {
	var c ciphertext
	u.withLock(func(*check.History) {
		for i := len(u.ciphertexts) - 1; i >= 0 && !c.byRoot; i-- {
			c = u.ciphertexts[i]
		}
	})
	if !c.byRoot {
		return
	}
	var got AWSMessage
	var err error
	if c.signature {
		got.Plaintext, err = u.verify(ctx, n, c)
	} else if rng.IntN(4) == 0 {
		got, err = u.callAWS(ctx, n, u.root, "Decrypt", AWSMessage{CiphertextBlob: c.blob})
	} else {
		_, err = u.call(n, func(o ...client.Option) error {
			a, err := u.root.clientFor(n).Decrypt(ctx, &kms.DecryptRequest{CiphertextBlob: c.blob}, o...)
			if err == nil {
				got.Plaintext = a.Plaintext
			}
			return err
		})
	}
	if err == nil || outcome(err) == check.Refused {
		u.recordDecryption(u.decryptionResult(n, c, got.Plaintext, err))
	}
}

func (r *run) decryptionResult(n *node, c ciphertext, got []byte, refusal error) check.Decryption {
	d := check.Decryption{EncryptedAt: c.createdAt, At: r.now(), Node: n.name, Key: c.key,
		KeyPredatesBackups: c.keyPredatesBackups, EncryptedBy: c.node}
	if !bytes.Equal(got, c.plaintext) {
		d.WrongResult = fmt.Sprintf("%q, %v", got, refusal)
	}
	return d
}

func (u *users) recordDecryption(d check.Decryption) {
	u.withLock(func(h *check.History) {
		h.Decryptions = append(h.Decryptions, d)
		u.counts["call decryption-checked"]++
	})
}
