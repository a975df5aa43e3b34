package merge

import (
	"bytes"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// A record has the same ID and scopes in a backup as in the cluster, because both derive them from the same secret key
// (the index key). One fsm.Ref can therefore be used to look up a record in either.

// openLive decrypts a record in v. It returns nil if the record does not exist or is a tombstone.
func openLive[T any](v *catalog.View, ref fsm.Ref) (*T, error) {
	if !v.Has(ref) {
		return nil, nil
	}
	body, err := v.Open(ref)
	if err != nil {
		return nil, err
	}
	return body.(*T), nil
}

// isDeleted reports whether v holds a tombstone for the record.
func isDeleted(v *catalog.View, ref fsm.Ref) bool {
	revision, live := v.State().Revision(ref.Kind, ref.ID)
	return revision > 0 && !live
}

// forEachRecord calls visit for each record of the given kind in the first view. It skips records that cannot be
// decrypted, and records that are identical in the second view. The second view may be nil.
func forEachRecord[T any](from *catalog.View, kind fsm.Kind, unless *catalog.View, visit func(*T)) {
	from.State().Ascend(kind, "", func(id fsm.ID, theirs fsm.Record) bool {
		if unless != nil {
			if ours, ok := unless.State().Get(kind, id); ok && bytes.Equal(ours.Body, theirs.Body) {
				return true
			}
		}
		if body, err := from.Open(fsm.Ref{Kind: kind, ID: id}); err == nil {
			visit(body.(*T))
		}
		return true
	})
}

// copyRecord adds to p a write that copies a record from the backup. The transaction fails if the cluster already has
// the record.
func (m *merger) copyRecord(r *gate.Request, p *plan, ref fsm.Ref) error {
	body, err := m.backup.Open(ref)
	if err != nil {
		return err
	}
	defer catalog.WipeBody(body)
	record, _ := m.backup.State().Get(ref.Kind, ref.ID)
	return p.Put(r, ref, body, record.Scopes...)
}

// accountSteps returns a step for each of the accounts.
func (m *merger) accountSteps(accounts []string) (all []step) {
	for _, account := range accounts {
		all = append(all, func(r *gate.Request) (*plan, error) { return m.planAccount(r, account) })
	}
	return all
}

// planAccount plans to restore an account that the backup has and the cluster lacks. The root user and its access keys
// are restored too, because nobody else could enable the account's keys.
func (m *merger) planAccount(r *gate.Request, account string) (*plan, error) {
	p, ids := &plan{Change: gate.Change{Event: "account.merged"}}, r.View.IDs()
	if r.View.Has(ids.Account(account)) {
		return p, nil
	}
	refs := []fsm.Ref{ids.Account(account), ids.Identity(account, account)}
	p.noteAdded("account", account, "comes back with its root, but without users, roles and policies")
	forEachRecord(m.backup, fsm.KindCredential, nil, func(c *kms.Credential) {
		secret.Wipe(c.Secret)
		if c.Account == account && c.Identity == account && !c.Disabled {
			refs = append(refs, ids.Credential(c.AccessKeyID))
			p.noteAdded("access key", c.AccessKeyID, "of the root of %s works again", account)
		}
	})
	for _, ref := range refs {
		if err := m.copyRecord(r, p, ref); err != nil {
			return nil, err
		}
	}
	return p, nil
}

func (m *merger) keyARN(k *kms.Key) string { return kms.ARN(m.request.Partition, k.Scope, "key/"+k.ID) }
