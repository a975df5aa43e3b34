package merge

import (
	"bytes"
	"cmp"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// A record has the same ID and scopes in a backup as in the cluster, because both derive them from the same secret key
// (the index key). One fsm.Ref can therefore be used to look up a record in either.

// openAny decrypts a record in v. It returns nil if the record does not exist or is a tombstone.
func openAny(v *catalog.View, ref fsm.Ref) (any, error) {
	if !v.Has(ref) {
		return nil, nil
	}
	return v.Open(ref)
}

// openLive is openAny for a known type.
func openLive[T any](v *catalog.View, ref fsm.Ref) (*T, error) {
	body, err := openAny(v, ref)
	typed, _ := body.(*T)
	return typed, err
}

// ancestor decrypts the result of parting.common. After a rekey, only one side may still have its key.
func (m *merger) ancestor(r *gate.Request, ref fsm.Ref) (body any, known bool) {
	record, known := m.parting.common(ref)
	if !known || record.Body == nil {
		return nil, known
	}
	for _, v := range []*catalog.View{r.View, m.backup} {
		if body, err := catalog.OpenVersion(v, ref, record.Revision, record.Body); err == nil {
			return body, true
		}
	}
	if record, live := m.parting.start.Get(ref.Kind, ref.ID); live && !m.parting.changedHere(ref) {
		if body, err := catalog.OpenVersion(r.View, ref, record.Revision, record.Body); err == nil {
			return body, true // The rekey has only encrypted it again.
		}
	}
	return nil, false
}

// overlay holds the writes that a preview has planned, so that its later steps see them. It is nil outside a preview.
type overlay map[fsm.Ref]fsm.Write

func (o overlay) has(r *gate.Request, ref fsm.Ref) bool {
	w, planned := o[ref]
	return planned && !w.Delete || !planned && r.View.Has(ref)
}

// current is openAny for the cluster's state.
func (o overlay) current(r *gate.Request, ref fsm.Ref) (any, error) {
	w, planned := o[ref]
	switch {
	case !planned:
		return openAny(r.View, ref)
	case w.Delete:
		return nil, nil
	}
	return catalog.OpenVersion(r.View, ref, w.Revision, w.Body)
}

func current[T any](m *merger, r *gate.Request, ref fsm.Ref) (*T, error) {
	body, err := m.current(r, ref)
	typed, _ := body.(*T)
	return typed, err
}

// checkFits returns an error if an alias or a key store from the other history conflicts with other resources here.
func (o overlay) checkFits(r *gate.Request, body any) error {
	why := ""
	switch body := body.(type) {
	case *kms.Alias:
		k, err := o.current(r, r.View.IDs().Key(body.Scope, body.KeyID))
		switch mount, _ := kms.SplitMountedAlias(body.Name); {
		case err != nil:
			return err
		case k == nil || isPending(k.(*kms.Key)):
			why = "The alias's key is deleted or pending deletion."
		case !r.View.HasFewer(r.View.IDs().AliasesOf(body.Scope, body.KeyID), gate.MaxAliasesOfKey):
			why = "The alias's key has too many aliases."
		case mount != kms.TransitMount && r.View.HoldsSecrets(body.Scope, mount):
			why = "The alias's mount holds secrets in this cluster."
		}
	case *kms.KeyStore:
		for other := range r.View.KeyStores(body.Scope) {
			if other.Name == body.Name && other.ID != body.ID {
				why = "Another key store has the same name."
			}
		}
	}
	if why != "" {
		return kms.Errorf(kms.CodeConflict, "%s Resolve this conflict first, or dismiss the item.", why)
	}
	return nil
}

// put adds the write of a compared record. A new one gets the scopes that it has in the other history.
func (o overlay) put(r *gate.Request, c *gate.Change, ref fsm.Ref, body any, scopes []fsm.ScopeID) error {
	ids := r.View.IDs()
	old, live := r.View.Peek("the record whose scopes are kept is also written").State().Get(ref.Kind, ref.ID)
	if live && ref.Kind != fsm.KindAlias { // The scopes of an alias follow its target.
		scopes = old.Scopes
	}
	if s, ok := body.(*kms.Suspension); ok && s.Since != 0 { // The record of a deletion has no scope.
		scopes = []fsm.ScopeID{ids.SuspensionsOf(s.Account)}
	}
	if p, ok := body.(*kms.Policy); ok {
		other, err := o.current(r, ids.Key(p.Scope, p.KeyID))
		if other == nil {
			return cmp.Or(err, catalog.ErrNotFound)
		}
		k := other.(*kms.Key)
		k.DefaultPolicy = false
		if err := c.Put(r, ids.Key(k.Scope, k.ID), k, ids.ScopesOfKey(k)...); err != nil {
			return err
		}
	}
	return c.Put(r, ref, body, scopes...)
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
// are restored too, because nobody else could enable the account's keys. A rejoin offers them as open items.
func (m *merger) planAccount(r *gate.Request, account string) (*plan, error) {
	p, ids := &plan{Change: gate.Change{Event: "account.merged"}}, r.View.IDs()
	if r.View.Has(ids.Account(account)) {
		return p, nil
	}
	refs := []fsm.Ref{ids.Account(account), ids.Identity(account, account)}
	p.noteAdded("account", account, "is restored with its root user, but without users, roles and policies")
	forEachRecord(m.backup, fsm.KindCredential, nil, func(c *kms.Credential) {
		secret.Wipe(c.Secret)
		ref := ids.Credential(c.AccessKeyID)
		if c.Account == account && c.Identity == account && !c.Disabled && !m.recording &&
			!m.beside.Covered && !m.mayBeUndoneBeside(ref) {
			refs = append(refs, ref)
			p.noteAdded("access key", c.AccessKeyID, "of the root user of %s works again", account)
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
