package auth

import (
	"cmp"
	"encoding/hex"
	"errors"
	"slices"
	"strings"

	awsarn "github.com/aws/aws-sdk-go-v2/aws/arn"

	"github.com/fxamacker/cbor/v2"
)

// Origin is the identity that authenticated first, before any role chaining or child token.
type Origin struct {
	Account string `cbor:"1,keyasint"`
	// ID is the unique ID of a user or root, or the subject at Issuer.
	ID string `cbor:"2,keyasint,omitempty"`
	// Name is the ARN of a user or root, or the email address or user name that Issuer asserted, in lower case.
	Name string `cbor:"3,keyasint,omitempty"`
	// Issuer is the ARN of a provider or trust anchor, or auth/MOUNT for a secret ID. It is "" for a user or root.
	Issuer string `cbor:"4,keyasint,omitempty"`
}

// Link ties a session to an identity that it is derived from: its origin, or one of the roles in its chain.
type Link struct {
	_          struct{} `cbor:",toarray"`
	Record     [16]byte // the ID of the identity's kms.Suspension, whether or not that exists
	Generation int64    // that record's generation when the session was issued
}

// MaxLinks limits the number of distinct identities in a chain.
const MaxLinks = 64

// KnownOrigin returns the session's origin. For a session without that field, it uses the immediate issuer, and returns
// nil if that was a role's session or an access key.
func (s *Session) KnownOrigin() *Origin {
	if s.Origin != nil {
		return s.Origin
	}
	if s.Federated != "" {
		return &Origin{Account: s.Account, Issuer: s.Federated, ID: s.Subject}
	}
	switch arn, err := awsarn.Parse(s.Issuer); {
	case err != nil:
	case arn.Service == "rolesanywhere":
		return &Origin{Account: s.Account, Issuer: s.Issuer,
			ID: cmp.Or(s.Tags["x509Subject/CN"], s.Tags["x509SAN/URI"], s.Tags["x509SAN/DNS"], s.Name)}
	case arn.Service == "iam":
		return &Origin{Account: arn.AccountID, Name: s.Issuer}
	}
	return nil
}

// OtherAccounts returns the accounts, other than its own, from which the session is known to be derived.
func (s *Session) OtherAccounts() []string {
	all := slices.Clone(s.Via)
	if s.Origin != nil {
		all = append(all, s.Origin.Account)
	}
	if arn, err := awsarn.Parse(s.Issuer); err == nil {
		all = append(all, arn.AccountID)
	}
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(account string) bool { return account == s.Account })
}

// OriginSize returns an upper bound on the characters that Origin, Links and Via add to the session's token.
func (s *Session) OriginSize() int {
	if s.Links == nil {
		return 0
	}
	fields := map[int]any{24: s.Origin, 25: s.Links}
	if len(s.Via) > 0 {
		fields[26] = s.Via
	}
	plain, _ := cbor.Marshal(fields) // These types always encode.
	return (len(plain)/3 + 1) * 4
}

// StableID identifies the caller. Unlike a session's name, the result survives a new login.
func (p *Principal) StableID() string {
	if p.Session == nil || p.Session.OfKey != "" {
		return p.UserID
	}
	if o := p.Origin; o != nil && !strings.HasPrefix(o.Issuer, "auth/") { // Each job may have a new secret ID.
		return strings.Join([]string{p.Session.RoleID, o.Account, o.Issuer, o.ID}, " ")
	}
	if links := p.Session.Links; len(links) > 2 { // The secret ID, its login role, and the roles assumed from there.
		return p.Session.RoleID + " " + hex.EncodeToString(links[1].Record[:])
	}
	return p.Session.RoleID
}

// DisabledKey returns the ID of the access key that err refuses although its secret was correct, or else "".
func DisabledKey(err error) string {
	if f, ok := errors.AsType[*Failure](err); ok && f.Disabled {
		return f.Identity
	}
	return ""
}
