package catalog

import (
	"errors"
	"slices"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
)

// Auth mounts and lists of revoked sessions are not indexed. Each is found by its record's id, and decrypted when a
// login or a session needs it.

// AuthMount returns what the logins at a path mean, and whether an operator has defined that. Any other path means the
// operator account, so nothing that another account does can redirect a login. The error is CodeUnavailable if the
// record cannot be decrypted.
func (v *View) AuthMount(path string) (m *kms.AuthMount, defined bool, err error) {
	if ref := v.IDs().AuthMount(path); v.Has(ref) {
		body, err := v.Open(ref)
		if err != nil {
			return nil, false, err
		}
		return body.(*kms.AuthMount), true, nil
	}
	v.tenants.Scan(func(id string, t *tenant) bool {
		if t.account != nil && t.account.Operator {
			m = &kms.AuthMount{Schema: 1, Path: path, Account: id}
		}
		return m == nil
	})
	if m == nil {
		return nil, false, errUnavailable()
	}
	return m, false, nil
}

// Revoked returns the list of revoked sessions in a record, which is empty if there is no such record. The error is
// CodeUnavailable if the record cannot be decrypted.
func (v *View) Revoked(ref fsm.Ref) (auth.Revoked, error) {
	if !v.Has(ref) {
		return nil, nil
	}
	body, err := v.Open(ref)
	if err != nil {
		return nil, err
	}
	return body.(*kms.Revocations).Entries, nil
}

func checkRevocations(r *kms.Revocations) error {
	if !auth.Revoked(r.Entries).Valid() {
		return errors.New("a list of revoked sessions is truncated in the middle of an entry")
	}
	return nil
}

// unrevoked reports whether neither s nor any of its parents was revoked. A list that cannot be decrypted counts as
// holding them. It adds the lists to p.Refs, so that a lagging node cannot commit a change for a revoked session.
func (v *View) unrevoked(p *auth.Principal, s *auth.Session) bool {
	p.Refs = slices.Clip(p.Refs) // The principal of an access key shares its slice.
	for _, id := range append([]string{s.AccessKeyID}, s.Parents...) {
		ref := v.IDs().Revocations(s.Account, auth.RevocationList(id))
		if list, err := v.Revoked(ref); err != nil || list.Has(id) {
			return false
		}
		revision, _ := v.state.Revision(ref.Kind, ref.ID)
		p.Refs = append(p.Refs, auth.Ref{Kind: uint8(ref.Kind), ID: string(ref.ID), Revision: revision})
	}
	return !s.Stored || v.keepsRecord(p, s)
}
