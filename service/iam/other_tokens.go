package iam

import (
	"errors"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// OtherToken is the request of kms.OpLookupToken, OpRenewToken and OpRevokeToken. It names a token by its value or by
// its accessor, which is its access key ID. A token of another account is treated like one that never existed.
type OtherToken struct {
	Token    kms.SensitiveString
	Accessor string
	Seconds  int // for a renewal; see Renewal
}

// Revocation is the response of kms.OpRevokeToken.
type Revocation struct {
	Unverified bool // The accessor is now blocked in the account, but no token is known to have it.
}

// ErrNoToken is the cause of the error for a token that is certainly not valid in the caller's account.
var ErrNoToken = errors.New("no such token")

var errNoRecord = errors.New("the accessor may be that of a sealed token")

func errNoToken() error {
	return kms.Errorf(kms.CodeNotFound, "The token is invalid, expired or revoked, or belongs to another account.").
		WithCause(ErrNoToken)
}

// namedToken is a credential of the caller's account, which may no longer be valid.
type namedToken struct {
	accessor string
	session  *auth.Session // nil for an access key
}

// findToken authorizes the request and returns the token that it names.
func findToken(r *gate.Request, q *OtherToken) (*namedToken, error) {
	token := string(q.Token)
	id, given, _ := strings.Cut(token, ".")
	if stored, ok := auth.StoredTokenID(token); ok {
		id = stored
	} else if token == "" {
		id = q.Accessor
	}
	if auth.IsAccessKeyID(id) { // Anything else may be a secret.
		r.ReplaceNote("accessor", id)
	}
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	switch {
	case len(token) > auth.MaxSessionToken:
	case !auth.IsAccessKeyID(id):
		if s, ok := r.View.Session(token); ok && s.Account == r.Scope.Account {
			r.ReplaceNote("accessor", s.AccessKeyID)
			return &namedToken{s.AccessKeyID, s}, nil
		}
	case strings.HasPrefix(id, "ASIA"):
		return findSession(r, id, token)
	default:
		c, ok := r.View.Credential(id)
		if ok && c.Principal.Account == r.Scope.Account && (token == "" || secret.Equal([]byte(given), c.Secret)) {
			return &namedToken{accessor: id}, nil
		}
	}
	return nil, errNoToken()
}

// findSession finds a session by its accessor, and checks its token unless that is empty.
func findSession(r *gate.Request, accessor, token string) (*namedToken, error) {
	if token == "" && accessor == r.Principal.AccessKeyID {
		return &namedToken{accessor, r.Principal.Session}, nil
	}
	t, err := r.View.TokenRecord(accessor) // It may be a tombstone; see revokeToken.
	if err != nil && !errors.Is(err, catalog.ErrNotFound) {
		return nil, err
	}
	if err == nil && len(t.Session) > 0 {
		s, err := auth.DecodeSession(t.Session)
		if err != nil {
			return nil, err
		}
		if s.Account == r.Scope.Account && (token == "" || s.HasToken(token)) {
			s.Expires = t.Expires
			return &namedToken{accessor, s}, nil
		}
	}
	if token != "" {
		return nil, errNoToken()
	}
	return nil, errNoRecord
}

// errUnknownAccessor says as much as is known about an accessor without a record.
func errUnknownAccessor(r *gate.Request, accessor string) error {
	list, err := r.View.Revoked(r.View.IDs().Revocations(r.Scope.Account, auth.RevocationList(accessor)))
	if err != nil {
		return err
	}
	if list.Has(accessor) {
		return errNoToken()
	}
	return kms.Errorf(kms.CodeValidation, "cannot tell whether this accessor belongs to a valid token: login "+
		"tokens are stored only if their role has --token-ttl. Send the token itself, or use "+
		"auth/token/revoke-accessor to revoke it")
}

// findValidToken is findToken for a token that would be accepted now. It takes none of the token's uses.
func findValidToken(r *gate.Request, q *OtherToken) (*auth.Session, *Token, error) {
	found, err := findToken(r, q)
	if errors.Is(err, errNoRecord) {
		err = errUnknownAccessor(r, q.Accessor)
	}
	if err != nil {
		return nil, nil, err
	}
	p, valid := found.principal(r)
	if !valid {
		return nil, nil, errNoToken()
	}
	t, err := tokenOf(r, p)
	if errors.Is(err, catalog.ErrNotFound) || err == nil && p.Session != nil && p.Session.Counted && t.UsesLeft == 0 {
		return nil, nil, errNoToken()
	}
	return p.Session, t, err
}

func (t *namedToken) principal(r *gate.Request) (p *auth.Principal, valid bool) {
	if s := t.session; s != nil {
		p, valid = r.View.Assumed(s)
		return p, valid && s.Expires > r.LogNow() && s.CheckIssued(r.LogNow()) == nil
	}
	c, ok := r.View.Credential(t.accessor)
	if !ok || c.Disabled {
		return nil, false
	}
	return &c.Principal, true
}

func lookupToken(r *gate.Request, q *OtherToken) (any, error) {
	_, t, err := findValidToken(r, q)
	return t, err
}

// renewToken extends a stored token, and only describes any other. The response is a *Token.
func renewToken(r *gate.Request, q *OtherToken) (*gate.Change, error) {
	s, t, err := findValidToken(r, q)
	if err != nil {
		return nil, err
	}
	if !s.OwnsRecord() {
		return &gate.Change{Answer: t}, requireTrust(r, s)
	}
	c, err := renew(r, s, q.Seconds)
	if err != nil {
		return nil, err
	}
	t.Left = time.Duration(c.Answer.(*Renewal).Seconds) * time.Second
	c.Answer = t
	return c, nil
}

func checkRenewal(r *gate.Request, q *OtherToken) error {
	r.NoteInt("seconds", q.Seconds)
	return nil
}

// revokeToken also revokes a token that is not valid now, because its access key may be activated again.
func revokeToken(r *gate.Request, q *OtherToken) (*gate.Change, error) {
	t, err := findToken(r, q)
	if errors.Is(err, errNoRecord) {
		// The expiry of a sealed token is unknown, so the entry must outlast every token that exists now.
		s := &auth.Session{Account: r.Scope.Account, AccessKeyID: q.Accessor,
			Expires: r.LogNow() + catalog.LongestSession}
		return revoke(r, s, &Revocation{Unverified: true})
	}
	if err != nil {
		return nil, err
	}
	if !t.session.OwnsRecord() {
		return revoke(r, t.session, &Revocation{})
	}
	c := &gate.Change{Event: "session.revoked", Answer: &Revocation{}}
	ref := r.View.IDs().StoredToken(t.accessor)
	if !r.View.Has(ref) {
		return c, nil
	}
	body, err := r.View.TokenRecord(t.accessor)
	if err != nil {
		return nil, err
	}
	return c, c.Delete(r, ref, body) // The tombstone keeps the session, so that a repeated request succeeds.
}
