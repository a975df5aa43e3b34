package auth

import (
	"errors"
	"strings"

	"github.com/lockstep-kms/lockstep/auth/sigv4"
)

// Claim is what a refused request names as its identity. It proves nothing, and serves only the audit record. At most
// one of AccessKeyID, Session, Role and User is set.
type Claim struct {
	AccessKeyID         string // may be any text, including a secret that was sent in the wrong field
	Session             *Session
	Account, Role, User string
}

// ClaimOf returns what a request named that failed authentication with err.
func ClaimOf(dir Directory, r *Request, err error) Claim {
	f, ok := errors.AsType[*Failure](err)
	if !ok {
		return Claim{}
	}
	if f.Claim.Role != "" {
		return f.Claim
	}

	scheme, credentials, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	token := r.Header.Get("X-Amz-Security-Token")
	if strings.EqualFold(scheme, "bearer") {
		token = strings.TrimLeft(credentials, " ")
	}
	if token != "" && len(token) <= MaxSessionToken {
		if s, ok := dir.Session(token); ok {
			return Claim{Session: s}
		}
	}

	if strings.EqualFold(scheme, schemeSignature) {
		return Claim{AccessKeyID: sigv4.ClaimedKey(r.Header)}
	}
	return Claim{AccessKeyID: f.Identity}
}
