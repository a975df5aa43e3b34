package vault

import (
	"errors"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/iam"
)

// tokenField is the request field that names the token to act on.
type tokenField string

const (
	tokenValue    tokenField = "token"
	tokenAccessor tokenField = "accessor"
)

// parse also reports whether the request has the caller's own token, for which the -self routes need no permission.
func (f tokenField) parse(r *request) (q *iam.OtherToken, own bool) {
	value := strings.TrimSpace(r.text(string(f)))
	if value == "" {
		r.refuse("missing %s", f)
	}
	if f == tokenAccessor {
		return &iam.OtherToken{Accessor: value}, false
	}
	return &iam.OtherToken{Token: kms.SensitiveString(value)}, secret.Equal([]byte(value), []byte(r.token))
}

// translate gives iam.ErrNoToken the status and the words by which Vault clients recognize it.
func (f tokenField) translate(err error, code kms.Code, words string) error {
	if !errors.Is(err, iam.ErrNoToken) {
		return err
	}
	if f == tokenAccessor {
		code, words = kms.CodeValidation, "invalid accessor"
	}
	return kms.Errorf(code, "%s. %s", words, kms.AsError(err).Message)
}

func (f tokenField) lookup(r *request) (*response, error) {
	if f == tokenValue && r.text("token") == "" {
		if queryValue(r.http, "token") != "" {
			r.refuse("send the token in the body of a POST request, because URLs are often logged")
		}
		return lookupSelf(r)
	}
	q, own := f.parse(r)
	if own {
		return lookupSelf(r)
	}
	t, err := call[iam.Token](r, kms.OpLookupToken, q)
	if err != nil {
		return nil, f.translate(err, kms.CodeAccessDenied, "bad token")
	}
	return lookupResponse(q.Token, t), nil
}

func (f tokenField) renew(r *request) (*response, error) {
	q, own := f.parse(r)
	if own {
		return renewSelf(r)
	}
	increment := r.duration("increment")
	q.Seconds = wholeSeconds(increment)
	t, err := call[iam.Token](r, kms.OpRenewToken, q)
	if err != nil {
		return nil, f.translate(err, kms.CodeValidation, "token not found")
	}
	return renewalResponse(q.Token, t, increment), nil
}

// revoke fails for an unknown token, unlike Vault, because the token may still work in another account. An unknown
// accessor gets status 200 and a warning, as in OpenBao.
func (f tokenField) revoke(r *request) (*response, error) {
	q, own := f.parse(r)
	if own {
		return revokeSelf(r)
	}
	revoked, err := call[iam.Revocation](r, kms.OpRevokeToken, q)
	const unknown = "No token found with this accessor"
	switch {
	case f == tokenAccessor && errors.Is(err, iam.ErrNoToken):
		return &response{warnings: []string{unknown}}, nil
	case err != nil:
		return nil, f.translate(err, kms.CodeValidation, "token not found")
	case revoked.Unverified:
		return &response{warnings: []string{unknown,
			"if a token in this account has this accessor, it is now revoked; Lockstep cannot confirm that it " +
				"exists, because not all tokens are stored"}}, nil
	}
	return noContent(), nil
}
