package merge

import (
	"bytes"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// A record has the same id and scopes in every history of a cluster, since these derive from the index key.

// live opens a record of a view. It returns nil if there is none, or only its tombstone.
func live[T any](v *catalog.View, ref fsm.Ref) (*T, error) {
	if !v.Has(ref) {
		return nil, nil
	}
	body, err := v.Open(ref)
	if err != nil {
		return nil, err
	}
	return body.(*T), nil
}

// deleted reports whether a view has the tombstone of a record.
func deleted(v *catalog.View, ref fsm.Ref) bool {
	revision, live := v.State().Revision(ref.Kind, ref.ID)
	return revision > 0 && !live
}

// each visits the backup's records of a kind that open. With a view, it passes over those that the view has unchanged.
func each[T any](from *catalog.View, kind fsm.Kind, unless *catalog.View, visit func(*T)) {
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

// copyRecord plans the write of a record of the backup, and guards that it replaces none.
func (m *merger) copyRecord(r *gate.Request, p *plan, ref fsm.Ref) error {
	body, err := m.from.Open(ref)
	if err != nil {
		return err
	}
	if c, is := body.(*kms.Credential); is {
		defer secret.Wipe(c.Secret)
	}
	record, _ := m.from.State().Get(ref.Kind, ref.ID)
	p.Guard(catalog.Absent(ref))
	return p.Put(r, ref, body, record.Scopes...)
}

// accountSteps returns a step for each of the accounts.
func (m *merger) accountSteps(accounts []string) (all []step) {
	for _, account := range accounts {
		all = append(all, func(r *gate.Request) (*plan, error) { return m.planAccount(r, account) })
	}
	return all
}

// planAccount brings an account that was created in the other history. Its root and the root's access keys come with
// it, since nobody else could enable its keys.
func (m *merger) planAccount(r *gate.Request, account string) (*plan, error) {
	p, ids := &plan{Change: gate.Change{Event: "account.merged"}}, r.View.IDs()
	if r.View.Has(ids.Account(account)) {
		return p, nil
	}
	refs := []fsm.Ref{ids.Account(account), ids.Identity(account, account)}
	p.add("account", account, "comes back with its root, but without users, roles and policies")
	each(m.from, fsm.KindCredential, nil, func(c *kms.Credential) {
		secret.Wipe(c.Secret)
		if c.Account == account && c.Identity == account && !c.Disabled {
			refs = append(refs, ids.Credential(c.AccessKeyID))
			p.add("access key", c.AccessKeyID, "of the root of %s works again", account)
		}
	})
	for _, ref := range refs {
		if err := m.copyRecord(r, p, ref); err != nil {
			return nil, err
		}
	}
	return p, nil
}

func (m *merger) keyARN(k *kms.Key) string { return kms.ARN(m.caller.Partition, k.Scope, "key/"+k.ID) }
