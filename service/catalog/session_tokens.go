package catalog

import (
	"crypto/sha256"
	"encoding/base64"
	"math"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/seal"
)

const sessionPurpose = "session"

// SealSession encrypts a session and returns its token in URL-safe base64. The caller must wipe the session's secret.
func (v *View) SealSession(s *auth.Session) (string, error) {
	plain, err := s.Encode()
	defer secret.Wipe(plain)
	if err != nil {
		return "", err
	}
	token, err := v.SealToken(sessionPurpose, nil, plain)
	return base64.RawURLEncoding.EncodeToString(token), err
}

// LongestSession is an upper bound on the duration of a session, in ms: 36 hours plus one hour for clock skew. It
// limits tokens forged by someone who has the cluster's keys and so could write any expiry time.
const LongestSession = 37 * 3600 * 1000

// issuedUntil returns the latest valid issue time, in Unix ms, for session tokens under the given term (generation) of
// the keyring. After a rekey, the old key shares can still decrypt the old terms. The limit keeps their holders from
// forging new sessions.
func (v *View) issuedUntil(term uint32) int64 {
	for _, t := range v.termEnds() {
		if t.Term == term {
			return t.Until
		}
	}
	if term == v.session.barrier.Term() {
		return math.MaxInt64
	}
	return 0 // All sessions of this term have ended.
}

// Session implements auth.Directory.
func (v *View) Session(token string) (*auth.Session, bool) {
	id, stored := auth.StoredTokenID(token)
	s, err := v.session.caches.sessions.get(v, sha256.Sum256([]byte(token)),
		func(v *View) (s *auth.Session, bytes int, _ error) {
			if stored {
				s = v.storedSession(id, token)
			} else {
				s = v.sealedSession(token)
			}
			if s == nil {
				return nil, 0, ErrNotFound
			}
			return s, sessionBytes(s), nil
		})
	if err == nil && s.Stored && !stored {
		id, stored = s.Parents[0], true
	}
	if stored && v.reads != nil {
		v.read(fsm.KindStoredToken, v.IDs().StoredToken(id).ID)
	}
	return s, err == nil
}

// storedSession returns nil unless the token is that of a stored session.
func (v *View) storedSession(id, token string) *auth.Session {
	_, s, err := v.StoredToken(v.IDs().StoredToken(id))
	if err != nil || !s.HasToken(token) {
		return nil
	}
	return s
}

// sealedSession returns nil unless this cluster sealed the token.
func (v *View) sealedSession(token string) *auth.Session {
	raw, err := base64.RawURLEncoding.Strict().DecodeString(token)
	if err != nil {
		return nil
	}
	plain, err := v.OpenToken(sessionPurpose, nil, raw)
	if err != nil {
		return nil
	}
	defer secret.Wipe(plain)
	s, err := auth.DecodeSession(plain)
	if err != nil || s.OwnsRecord() {
		return nil
	}
	sealed := s.Issued
	if s.Stored { // Its parent may be of any age.
		sealed = max(sealed, s.Born)
	}
	if sealed > v.issuedUntil(seal.TokenTerm(raw)) || s.Expires-sealed > LongestSession {
		return nil
	}
	if !s.Stored {
		return s
	}
	// A renewal may have shortened the stored ancestor. If that is gone, keepsRecord refuses the session as revoked.
	if ref := v.IDs().StoredToken(s.Parents[0]); v.Has(ref) {
		parent, _, err := v.StoredToken(ref)
		if err != nil {
			return nil
		}
		s.Shorten(parent.Expires)
	}
	return s
}
