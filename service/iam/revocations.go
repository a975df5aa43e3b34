package iam

import (
	"cmp"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

func revokeOwnSession(r *gate.Request, _ *kms.Empty) (*gate.Change, error) {
	return revoke(r, r.Principal.Session, &kms.Empty{})
}

// revoke deletes the record of a stored session, and adds any other to a list of revoked sessions. See auth/DESIGN.md.
func revoke(r *gate.Request, s *auth.Session, answer any) (*gate.Change, error) {
	if s == nil || s.Certificate {
		return nil, kms.Errorf(kms.CodeValidation, "the token was not revoked: it is an access key, which other "+
			"programs may share. 'lockstep access-key deactivate' disables the key for all of those programs")
	}
	c := &gate.Change{Event: "session.revoked", Answer: answer}
	if s.OwnsRecord() {
		return c, c.Delete(r, r.View.IDs().StoredToken(s.AccessKeyID), &kms.StoredToken{Schema: 1})
	}
	remedy := "'lockstep role revoke-sessions " + cmp.Or(s.Role, "ROLE") + "' revokes all sessions of its role"
	if s.OfKey != "" {
		remedy = "running 'lockstep access-key deactivate' on " + s.OfKey + " revokes all sessions of that access key"
	}
	ref := r.View.IDs().Revocations(s.Account, auth.RevocationList(s.AccessKeyID))
	list, err := r.View.Revoked(ref)
	if err != nil {
		return nil, err
	}
	if list = list.Unexpired(r.LogNow()); list.Has(s.AccessKeyID) {
		return c, nil
	}
	list, fits := list.With(s)
	if !fits {
		return nil, limits.Revocations.Errorf("the token was not revoked: its revocation list is full of sessions "+
			"that have not expired yet. As an alternative, %s", remedy)
	}
	return c, c.Put(r, ref, &kms.Revocations{Schema: 1, Entries: list})
}
