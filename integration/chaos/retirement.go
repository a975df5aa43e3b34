package chaos

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// retiringKey is a key that only the steps rotate, retire and use, so that every acknowledged minimum is known.
type retiringKey struct {
	check.Retirement
	versions    []int // of the ciphertexts
	ciphertexts []ciphertext
}

// addRetiringKey creates the key with a few versions, may retire some, and waits until every node has that.
func addRetiringKey(r *run, n *node, _ int) error {
	r.sites.retiring = nil
	if !r.sites.calm {
		return errSkip
	}

	k := &retiringKey{}
	if err := r.users.setUp(newKey(kms.CreateKeyRequest{}, &k.Key)); err != nil {
		return err
	}

	r.sites.retiring = k
	r.rotateAndRetire(n, r.rng.IntN(4), r.rng.IntN(4) == 0)
	k.Shared = slices.Max(append(k.versions, 1))
	return r.healAll()
}

// retireVersions rotates the key the given number of times at n, and so on n's side of a failover. The old site then
// retires versions, and the survivors sometimes do.
func retireVersions(r *run, n *node, rotations int) error {
	if r.sites.retiring == nil || !canWrite(n) {
		return errSkip
	}
	r.rotateAndRetire(n, rotations, !r.survives(n) || r.rng.IntN(3) == 0)
	return nil
}

// survives reports whether n is in the new history of a failover whose old site has not returned.
func (r *run) survives(n *node) bool { return len(r.leftBehind()) > 0 && !n.leftBehind }

// rotateAndRetire encrypts with each version, and stops at the first failure. It forgets the key if the outcome of the
// retirement is in doubt.
func (r *run) rotateAndRetire(n *node, rotations int, retires bool) {
	ctx, c, k := context.Background(), r.users.root.clientFor(n), r.sites.retiring
	current, minimum, err := r.useRetiringKey(ctx, n)
	for ; rotations > 0 && err == nil; rotations-- {
		err = r.rotateRetiringKey(ctx, n)
		if err == nil {
			current, minimum, err = r.useRetiringKey(ctx, n)
		}
	}
	if err != nil || !retires || current <= minimum {
		return
	}

	unfit := func(version int) bool { return version <= minimum || version > current }
	before := pick(r.rng, current, pick(r.rng, slices.DeleteFunc(slices.Clone(k.versions), unfit)...))
	_, err = c.RetireKeyVersions(ctx, &kms.RetireKeyVersionsRequest{KeyID: k.Key, Before: &before}, client.WaitNone())
	r.tracef("the versions of %s before %d are retired at %s: %v", k.Key, before, n.name, err)
	switch {
	case outcome(err) == check.Unknown:
		r.sites.retiring = nil
	case err != nil:
	case r.survives(n):
		k.New = before
	default:
		k.Old = before
	}
}

// rotateRetiringKey rotates the key. If a site that is cut off will soon count as away, it waits for that too.
func (r *run) rotateRetiringKey(ctx context.Context, n *node) error {
	c, q := r.users.root.clientFor(n), &kms.KeyRequest{KeyID: r.sites.retiring.Key}
	a, err := c.RotateKeyOnDemand(ctx, q, client.WaitNone())
	if err == nil && len(a.Key.WaitingVersions) > 0 && r.sites.awayAfter < time.Hour {
		return r.runFor(r.sites.awayAfter + time.Second)
	}
	return err
}

// useRetiringKey keeps a ciphertext from n. It returns the ciphertext's version, and the key's minimum.
func (r *run) useRetiringKey(ctx context.Context, n *node) (version, minimum int, _ error) {
	c, k := r.users.root.clientFor(n), r.sites.retiring
	described, err := c.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: k.Key}) // This also brings n up to date.
	if err != nil {
		return 0, 0, err
	}

	plaintext := []byte(r.users.uniqueString())
	a, err := c.Encrypt(ctx, &kms.EncryptRequest{KeyID: k.Key, Plaintext: plaintext})
	if err != nil {
		return 0, 0, err
	}

	r.tracef("%s encrypts with version %d of %s", n.name, a.KeyVersion, k.Key)
	k.versions = append(k.versions, a.KeyVersion)
	k.ciphertexts = append(k.ciphertexts, ciphertext{key: k.Key, blob: a.CiphertextBlob, plaintext: plaintext})
	return a.KeyVersion, max(described.Key.MinDecryptionVersion, 1), nil
}

// encryptAfterFailover notes the version that the survivors begin with. A key is checked across one failover only.
func (r *run) encryptAfterFailover(n *node) error {
	k := r.sites.retiring
	if k == nil || k.Survived != 0 {
		r.sites.retiring = nil
		return nil
	}
	return r.retryUntilOK("encrypting after the failover", func(ctx context.Context) (err error) {
		k.Survived, _, err = r.useRetiringKey(ctx, n)
		return err
	})
}

// recordRetirement tries each version at any member of the whole cluster, and adds the key to the history.
func (w *wayBack) recordRetirement(ctx context.Context) error {
	k := w.sites.retiring
	if k == nil {
		return nil
	}

	n := pick(w.rng, w.members()...)
	c := w.users.root.clientFor(n)
	described, err := c.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: k.Key})
	if err != nil {
		return err
	}
	open, err := c.ListOpenItems(ctx, &ceremony.ListOpenItemsRequest{})
	if err != nil {
		return err
	}
	verdicts, err := w.users.decryptEach(ctx, n, k.ciphertexts)
	if err != nil {
		return err
	}

	k.Now = described.Key.MinDecryptionVersion
	k.Decrypts = map[int]bool{}
	for i, d := range verdicts {
		earlier, tried := k.Decrypts[k.versions[i]]
		k.Decrypts[k.versions[i]] = d.WrongResult == "" && (earlier || !tried)
	}
	for _, item := range open.Items {
		if strings.HasSuffix(item.Name, k.Key) && strings.Contains(item.How, "min_decryption_version is") {
			k.Open = k.Open || !item.Acceptable
		}
	}

	names := func(d ceremony.Difference) bool { return strings.HasSuffix(d.Name, k.Key) }
	w.withLock(func(h *check.History) {
		k.Named = slices.ContainsFunc(w.named, names)
		h.Retirements = append(h.Retirements, k.Retirement)
	})
	w.count("metadata retirement-" + k.kind())
	w.sites.retiring = nil
	return nil
}

// kind names the case for the summary.
func (k *retiringKey) kind() string {
	switch {
	case k.Old == 0:
		return "none"
	case k.Old > max(k.Survived, k.New):
		return "of-version-in-use"
	case k.Old > k.Now:
		return "open"
	}
	return "present"
}
