package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/internal/listing"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
)

// touch makes a trivial change through n: it updates a key's description. The change is not recorded for package check.
func (u *users) touch(ctx context.Context, n *node) error {
	q := &kms.UpdateKeyDescriptionRequest{KeyID: u.probeKey, Description: u.uniqueString()}
	_, err := u.root.clientFor(n).UpdateKeyDescription(ctx, q)
	return err
}

// syncAllMembers makes a change and has every member confirm that it is up to date.
func (u *users) syncAllMembers(ctx context.Context) error {
	err := u.touch(ctx, u.nodesByNumber[0])
	for _, n := range u.members() {
		if err == nil {
			_, err = u.root.clientFor(n).DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: u.probeKey})
		}
	}
	return err
}

// finalCheck reads every object on every member, once the cluster is healthy and the users have stopped.
func (u *users) finalCheck(ctx context.Context) error {
	errs := []error{u.recordDigests(ctx), u.readFolders(ctx), u.readObjects(ctx)}
	for _, r := range u.rights {
		errs = append(errs, u.finalUse(ctx, r))
		// The key may be disabled or lack its material. Mend that, so that decryptAll can decrypt its ciphertexts.
		if r.kind == "key-state" || r.kind == "material" {
			errs = append(errs, u.retryChange(ctx, u.rng, 1, &check.Op{Object: r.kind, Verb: check.Write,
				Value: check.Granted}, r.set(true)))
		}
	}
	for _, n := range u.members() {
		for _, object := range []string{description, rotations, alias} {
			if err := u.read(ctx, n, check.Op{Object: object, Final: true}); outcome(err) != check.Refused {
				errs = append(errs, err)
			}
		}
		if err := errors.Join(errs...); err != nil {
			return err
		}
		errs = append(errs, u.countKeys(ctx, n), u.decryptAll(ctx, n))
	}
	op := check.Op{Object: sharesObject, Verb: check.Read, Node: u.nodesByNumber[0].name, Begin: u.now(), Final: true}
	set, err := u.unseal(ctx, u.nodesByNumber[0]) // An unsealed node only validates the shares.
	op.Value, op.Outcome = check.Count(set), outcome(err)
	u.record(&op)
	return errors.Join(append(errs, err)...)
}

// recordDigests records the state digest of every member, for package check to compare. It returns an error if the
// members are not all at the same index.
func (u *users) recordDigests(ctx context.Context) error {
	indexes := map[uint64]bool{}
	var last *archive.File
	for _, n := range u.members() {
		f, err := u.fetchBackup(ctx, n)
		if err != nil {
			return err
		}
		indexes[f.Manifest.Index] = true
		last = f
	}
	if len(indexes) > 1 {
		return errors.New("the state still changes")
	}
	return u.countStored(last)
}

// countStored counts the level that a run ends at, and the tombstones that have lost their bodies.
func (u *users) countStored(f *archive.File) error {
	bare := 0
	err := f.Manifest.Scan(f.Snapshot(), func(_ fsm.Ref, r fsm.Record) error {
		if r.Bare() {
			bare++
		}
		return nil
	})
	u.withLock(func(*check.History) { // The last check may be repeated.
		u.counts[fmt.Sprint("cluster at-level-", f.Manifest.Level)] = 1
		u.counts["history bare-tombstones"] = bare
	})
	return err
}

// finalUse records whether the permission r is in effect, by trying to use it. It first makes a read call, so
// that the node confirms that its state is current.
func (u *users) finalUse(ctx context.Context, r *right) error {
	n := u.nodesByNumber[0]
	op := check.Op{Object: r.kind, Verb: check.Read, Node: n.name, Begin: u.now(), Final: true}
	if err := u.read(ctx, n, check.Op{Object: description}); err != nil {
		return err
	}
	err := u.try(ctx, u.rng, n, r, !r.coversEncrypt())
	op.Outcome = r.outcome(err)
	if op.Outcome == check.Done {
		op.Value = check.Granted
	} else if op.Outcome != check.Refused {
		return err // The call neither succeeded nor was refused. The error causes finalCheck to be retried.
	}
	u.record(&op)
	return nil
}

func (u *users) countKeys(ctx context.Context, n *node) error {
	begin, found := u.now(), map[string]int{}
	q := &kms.SearchKeysRequest{Limit: 100}
	search := func() (*kms.SearchKeysAnswer, error) { return u.root.clientFor(n).SearchKeys(ctx, q) }
	next := func(page *kms.SearchKeysAnswer) string { return page.NextMarker }
	for a, err := range listing.Pages(&q.Marker, next, search) {
		if err != nil {
			return err
		}
		for _, key := range a.Keys {
			found[key.Description]++
		}
	}
	u.withLock(func(h *check.History) {
		for _, o := range h.Ops {
			if o.Verb == check.Add && strings.HasPrefix(o.Object, createdKeyPrefix) {
				h.Ops = append(h.Ops, check.Op{Object: o.Object, Verb: check.Read, Value: check.Count(found[o.Object]), Outcome: check.Done,
					Begin: begin, End: u.now(), Node: n.name, Final: true})
			}
		}
	})
	return nil
}

func (u *users) decryptAll(ctx context.Context, n *node) error {
	verdicts, err := u.decryptEach(ctx, n, u.ciphertexts)
	for _, d := range verdicts {
		u.recordDecryption(d)
	}
	return err
}

// decryptEach asks n to decrypt each ciphertext, and returns the results. It stops at the first error that a retry
// might resolve.
func (u *users) decryptEach(ctx context.Context, n *node, all []ciphertext) (verdicts []check.Decryption, _ error) {
	var encrypted []ciphertext
	for _, c := range all {
		if !c.signature {
			encrypted = append(encrypted, c)
			continue
		}
		message, err := u.verify(ctx, n, c)
		if !isFinal(err) {
			return verdicts, err
		}
		verdicts = append(verdicts, u.decryptionResult(n, c, message, err))
	}
	for some := range slices.Chunk(encrypted, 100) {
		var q kms.DecryptBatchRequest
		for _, c := range some {
			q.Items = append(q.Items, kms.DecryptItem{CiphertextBlob: c.blob})
		}
		var a *kms.BatchAnswer
		if _, err := u.call(n, func(o ...client.Option) (err error) {
			a, err = u.root.clientFor(n).DecryptBatch(ctx, &q, o...)
			return err
		}); err != nil {
			return verdicts, err
		}
		for i, c := range some {
			var refusal error
			if e := a.Results[i].Error; e != nil {
				if refusal = kms.Errorf(e.Code, "%s", e.Message); !isFinal(refusal) {
					return verdicts, refusal
				}
			}
			verdicts = append(verdicts, u.decryptionResult(n, c, a.Results[i].Plaintext, refusal))
		}
	}
	return verdicts, nil
}
