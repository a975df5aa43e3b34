package catalog

import (
	"fmt"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// TokenEpoch returns the epoch to which a stored session is bound. A restore ends all sessions. A failover ends only
// those that are counted, because their last uses may have been lost.
func (v *View) TokenEpoch(counted bool) uint64 {
	if counted {
		return v.Epoch()
	}
	return v.RestoreEpoch()
}

// StoredToken returns a token's record and its session, which may have expired. The error is ErrNotFound if the token
// was revoked or is of an earlier epoch.
func (v *View) StoredToken(ref fsm.Ref) (*kms.StoredToken, *auth.Session, error) {
	if !v.Has(ref) {
		return nil, nil, ErrNotFound
	}
	body, err := v.Open(ref)
	if err != nil {
		return nil, nil, err
	}
	t := body.(*kms.StoredToken)
	s, err := auth.DecodeSession(t.Session)
	if err != nil {
		return nil, nil, unavailable(err)
	}
	if t.Epoch != v.TokenEpoch(s.Counted) {
		return nil, nil, ErrNotFound
	}
	s.Expires = t.Expires
	return t, s, nil
}

// storedSession is Session for a stored token. A renewal changes the session, so it is cached by revision.
func (v *View) storedSession(id, token string) (*auth.Session, bool) {
	ref := v.IDs().StoredToken(id)
	record, live := v.get(ref)
	if !live {
		return nil, false
	}
	key := v.revisionKey(token, record.Revision)
	if s := v.session.tokens.get(key); s != nil {
		return s, true
	}
	_, s, err := v.StoredToken(ref)
	if err != nil || !s.HasToken(token) {
		return nil, false
	}
	v.session.tokens.put(key, s)
	return s, true
}

func (v *View) revisionKey(token string, revision uint64) string {
	return fmt.Sprintf("%s %d %d", token, v.Epoch(), revision)
}

// childSession returns a copy of s that ends no later than its stored ancestor, which a renewal may have shortened.
func (v *View) childSession(s *auth.Session, token string) (*auth.Session, bool) {
	ref := v.IDs().StoredToken(s.Parents[0])
	record, live := v.get(ref)
	if !live {
		return s, true // keepsRecord refuses it as revoked.
	}
	key := v.revisionKey(token, record.Revision)
	if child := v.session.tokens.get(key); child != nil {
		return child, true
	}
	parent, _, err := v.StoredToken(ref)
	if err != nil {
		return nil, false
	}
	plain, err := s.Encode()
	defer secret.Wipe(plain)
	if err != nil {
		return nil, false
	}
	child, err := auth.DecodeSession(plain)
	if err != nil {
		return nil, false
	}
	child.Expires = min(child.Expires, parent.Expires)
	v.session.tokens.put(key, child)
	return child, true
}

// keepsRecord reports whether the record is still there on which a stored session or its child depends.
func (v *View) keepsRecord(p *auth.Principal, s *auth.Session) bool {
	id := s.AccessKeyID
	if len(s.Parents) > 0 {
		id = s.Parents[0]
	}
	ref := v.IDs().StoredToken(id)
	revision, live := v.state.Revision(ref.Kind, ref.ID)
	p.Refs = append(p.Refs, auth.Ref{Kind: uint8(ref.Kind), ID: string(ref.ID), Revision: revision})
	return live
}

// SecretID returns ErrNotFound unless a secret id can still log in. A new epoch ends those with counted
// uses, because the history that was lost may have used them up.
func (v *View) SecretID(ref fsm.Ref, now int64) (*kms.SecretID, error) {
	if !v.Has(ref) {
		return nil, ErrNotFound
	}
	body, err := v.Open(ref)
	if err != nil {
		return nil, err
	}
	s := body.(*kms.SecretID)
	if s.Expires != 0 && s.Expires <= now || s.UsesLeft > 0 && s.Epoch != v.Epoch() {
		return nil, ErrNotFound
	}
	return s, nil
}
