package iam

import (
	"cmp"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// TokenRequest is the form of GetCallerIdentity for Vault's clients, which also need to know when their credential
// expires.
type TokenRequest struct {
	Renew bool // The caller asks to extend the credential. This is denied for a session.
}

// Token is the response to a TokenRequest.
type Token struct {
	ARN, Name, AccessKeyID string
	Issued, Expires        time.Time // zero unless the credential is a session
}

func describeToken(r *gate.Request, q *TokenRequest) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	p := r.Principal
	t := &Token{ARN: p.ARN, Name: cmp.Or(p.Name, "root"), AccessKeyID: p.AccessKeyID}
	if s := p.Session; s != nil {
		if q.Renew {
			return nil, kms.Errorf(kms.CodeAccessDenied, "A session cannot be prolonged: log in again.")
		}
		t.Issued, t.Expires = kms.Time(s.Issued), kms.Time(s.Expires)
	}
	return t, nil
}
