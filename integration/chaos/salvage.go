package chaos

import (
	"context"
	"errors"
	"slices"

	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/material"
)

// salvage simulates a user who misses keys or values of secrets, and follows the product's advice to get them back. The
// user first cancels deletions and enables keys. Next the user merges the states that were abandoned in restores and
// recoveries, newest first. If something is still missing, the user merges again and names it. Finally the user
// releases held deletions, and every member tries to decrypt all ciphertexts.
func (r *run) salvage() error {
	all := slices.Clone(r.users.ciphertexts)
	for _, k := range r.ownedKeys {
		all = append(all, k.ciphertexts...)
	}
	// Without deleted keys, restores or recoveries there is nothing to get back. finalCheck has already tried every
	// ciphertext.
	if len(r.ownedKeys) == 0 && !r.abandoned.everRestored {
		return nil
	}
	for range r.users.lackingSecrets() {
		r.count("folder needs-merge")
	}
	for range r.users.lackingObjects() {
		r.count("object needs-merge")
	}
	lacking, err := r.findLacking(all)
	err = errors.Join(err, r.copySavedStates(r.nodes...))
	for _, byName := range []bool{false, true} {
		for _, s := range slices.Backward(r.abandoned.sources) {
			if err != nil || len(lacking) == 0 {
				break
			}
			if !byName {
				lacking = []selection{{}}
			}
			err = r.mergeEach(s, lacking)
			if err == nil {
				lacking, err = r.findLacking(all)
			}
		}
	}
	if err == nil {
		err = r.retryUntilOK("releasing", r.releaseByAdvice)
	}
	for _, n := range r.members() {
		if err != nil {
			break
		}
		err = r.retryUntilOK("decrypting", func(ctx context.Context) error {
			verdicts, err := r.users.decryptEach(ctx, n, all)
			r.withLock(func(h *check.History) { h.FinalDecryptions = append(h.FinalDecryptions, verdicts...) })
			return err
		})
	}
	if err != nil {
		return err
	}
	return r.retryUntilOK("reading key versions", func(ctx context.Context) error { return r.readVersions(ctx, all) })
}

// readVersions records which material decrypts each ciphertext of a rotated key.
func (r *run) readVersions(ctx context.Context, all []ciphertext) error {
	q := &kms.ListKeyRotationsRequest{KeyID: r.users.key, IncludeKeyMaterial: "ALL_KEY_MATERIAL"}
	listed, err := r.users.root.clientFor(r.nodesByNumber[0]).ListKeyRotations(ctx, q)
	if err != nil {
		return err
	}
	for _, c := range all {
		header, err := material.ParseHeader(c.blob)
		if err != nil || header.KeyVersion == 1 {
			continue
		}
		a, err := r.users.root.clientFor(r.nodesByNumber[0]).Decrypt(ctx, &kms.DecryptRequest{CiphertextBlob: c.blob})
		if !isFinal(err) {
			return err
		}
		if err == nil {
			v := check.KeyVersion{Key: c.key, Number: header.KeyVersion, Material: a.KeyMaterialID,
				Rotated: check.Never, EncryptedBy: c.node, EncryptedAt: c.createdAt}
			for _, e := range listed.Rotations {
				if e.KeyMaterialID == v.Material && e.RotationDate != nil {
					v.Rotated = e.RotationDate.Sub(r.startTime)
				}
			}
			r.withLock(func(h *check.History) { h.KeyVersions = append(h.KeyVersions, v) })
		}
	}
	return nil
}

// mergeEach merges the selections one at a time, because a merge fails whole if s lacks one of its names. It then reads
// the secrets and KMIP objects again.
func (r *run) mergeEach(s *mergeSource, all []selection) error {
	for _, named := range all {
		err := r.retryUntilOK("merging", func(ctx context.Context) error { return r.mergeByAdvice(ctx, s, named) })
		if err != nil {
			return err
		}
	}
	if err := r.retryUntilOK("reading the objects", r.users.readObjects); err != nil {
		return err
	}
	return r.retryUntilOK("reading the secrets", r.users.readFolders)
}

// findLacking returns a selection for each key and secret that only a merge can bring back.
func (r *run) findLacking(all []ciphertext) (lacking []selection, _ error) {
	keys, err := r.reenableKeys(all)
	for _, key := range keys {
		lacking = append(lacking, selection{keys: []string{key}})
	}
	for _, secret := range append(r.users.lackingSecrets(), r.users.lackingObjects()...) {
		lacking = append(lacking, selection{secrets: []string{secret}})
	}
	return lacking, err
}

// reenableKeys makes the keys that still exist usable again. It returns the keys for which a ciphertext still fails to
// decrypt.
func (r *run) reenableKeys(all []ciphertext) (lacking []string, _ error) {
	look := func(ctx context.Context) error {
		verdicts, err := r.users.decryptEach(ctx, r.nodesByNumber[0], all)
		lacking = nil
		for _, d := range verdicts {
			if d.WrongResult != "" && !slices.Contains(lacking, d.Key) {
				lacking = append(lacking, d.Key)
			}
		}
		return err
	}
	err := r.retryUntilOK("reviving keys", func(ctx context.Context) error {
		if err := look(ctx); err != nil || len(lacking) == 0 {
			return err
		}
		for _, key := range lacking {
			if err := r.enable(ctx, key); !isFinal(err) {
				return err
			} else if err != nil {
				r.tracef("robot: key %s: %v", key, err)
			}
		}
		return look(ctx)
	})
	return lacking, err
}

func (r *run) enable(ctx context.Context, key string) error {
	c, q := r.users.root.clientFor(r.nodesByNumber[0]), &kms.KeyRequest{KeyID: key}
	state, err := r.stateOf(ctx, key)
	if state == kms.StatePendingDeletion {
		if _, err = c.CancelKeyDeletion(ctx, q); err == nil {
			r.count("advice cancel-deletion")
			state = kms.StateDisabled
		}
	}
	if state == kms.StateDisabled {
		if _, err = c.EnableKey(ctx, q); err == nil {
			r.count("advice enable")
		}
	}
	return err
}
