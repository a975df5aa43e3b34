package auth

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// Session is the content of a session token. Unless it is Stored, the token holds all of its state. Such a token is
// CBOR with integer keys, encrypted under a key of the keyring. A decoded Session is immutable.
type Session struct {
	Schema      uint8         `cbor:"0,keyasint"` // always 1
	AccessKeyID string        `cbor:"1,keyasint"` // "ASIA..."
	Secret      kms.Sensitive `cbor:"2,keyasint"`
	Account     string        `cbor:"3,keyasint"` // account of the role, user or root
	Role        string        `cbor:"4,keyasint"` // the role's name
	RoleID      string        `cbor:"5,keyasint"` // unique ID; a recreated role gets a new one
	// Generation is copied from the role. Incrementing the role's generation revokes all of the role's sessions.
	Generation uint32            `cbor:"6,keyasint"`
	Name       string            `cbor:"7,keyasint"`
	Issued     int64             `cbor:"8,keyasint"` // by the Raft log's clock, Unix milliseconds
	Expires    int64             `cbor:"9,keyasint"` // Unix milliseconds
	Tags       map[string]string `cbor:"10,keyasint,omitempty"`
	Policy     string            `cbor:"11,keyasint,omitempty"` // session policy
	PolicyARNs []string          `cbor:"12,keyasint,omitempty"` // managed policies as session policies
	// Issuer is the ARN of the principal that assumed the role. For a session without a role, it is kms.ConsoleDoor if
	// the session comes from a console sign-in, VaultDoor if it is a Vault client's child token of an access key, and
	// "" otherwise.
	Issuer    string `cbor:"13,keyasint,omitempty"`
	Federated string `cbor:"14,keyasint,omitempty"` // the provider's ARN, for a web identity
	Subject   string `cbor:"15,keyasint,omitempty"` // the subject of a web identity
	// Certificate marks a session that stands for a client certificate during a single request. It is never set in a
	// token.
	Certificate bool `cbor:"16,keyasint,omitempty"`
	// OfKey is set only for a session of a user or root, which has no role. It is the ID of the access key that
	// requested the session.
	OfKey string `cbor:"17,keyasint,omitempty"`
	// Transitive lists the keys of those Tags that are inherited by any session created from this one, directly
	// or through other roles.
	Transitive []string `cbor:"18,keyasint,omitempty"`
	// Parents lists the access key ids of the sessions that this one descends from. Revoking any of them ends it, and
	// all sessions that descend from it.
	Parents []string `cbor:"19,keyasint,omitempty"`
	// Born is the time at which a child was made, in Unix milliseconds. Its Issued is that of its parent, so that
	// whatever revokes or denies sessions by their age treats both alike.
	Born int64 `cbor:"20,keyasint,omitempty"`
	// NotAfter is the time, in Unix milliseconds, by which every session must end that descends from this one. Only a
	// node that is cut off sets it.
	NotAfter int64 `cbor:"21,keyasint,omitempty"`
	// Stored means that the session, or else the first of its Parents, has a record, and ends with it.
	Stored bool `cbor:"22,keyasint,omitempty"`
	// Counted means that each request must first take one of the uses in that record.
	Counted bool `cbor:"23,keyasint,omitempty"`
	// Origin is nil if the session, or one that it is derived from, predates level 5. See KnownOrigin.
	Origin *Origin `cbor:"24,keyasint,omitempty"`
	// Links lists the identities whose suspension ends the session.
	Links []Link `cbor:"25,keyasint,omitempty"`
	// Via lists the accounts of earlier roles in the chain, other than the origin's. It is empty before level 6.
	Via []string `cbor:"26,keyasint,omitempty"`

	document *policy.Document // Policy, parsed

	sealedExpires int64 // Expires before Shorten
}

// VaultDoor is the name of the Vault API in calls and audit records.
const VaultDoor = "vault"

// Limits on sessions.
const (
	MaxSessionToken   = 12288 // characters
	MaxSessionContent = 8192  // the same without Session.OriginSize
	MaxSessionPolicy  = 2048  // characters of the document
	MaxParents        = 4     // ancestors of a child
	sessionSchema     = 1
)

// NewSessionKey is like NewAccessKey, but generates the access key of a session.
func NewSessionKey(random io.Reader) (id string, sec secret.Bytes, err error) {
	return newAccessKey(random, "ASIA")
}

// Encode returns the plaintext of the session's token. The caller must wipe it.
func (s *Session) Encode() ([]byte, error) {
	mode, err := cbor.CoreDetEncOptions().UserBufferEncMode()
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	b.Grow(MaxSessionToken)
	err = mode.MarshalToBuffer(s, &b)
	return b.Bytes(), err
}

var errMalformedSession = errors.New("the session token has an unknown format")

// DecodeSession parses the plaintext of a token. An error says where the content is malformed. That detail is meant
// only for code that holds the token encryption key, not for clients.
func DecodeSession(plain []byte) (*Session, error) {
	if len(plain) > MaxSessionToken { // The plaintext is always shorter than its token.
		return nil, errMalformedSession
	}
	mode, err := cbor.DecOptions{DupMapKey: cbor.DupMapKeyEnforcedAPF, IndefLength: cbor.IndefLengthForbidden, TagsMd: cbor.TagsForbidden,
		ExtraReturnErrors: cbor.ExtraDecErrorUnknownField, MaxNestedLevels: 4, MaxMapPairs: 64, MaxArrayElements: 64}.DecMode()
	if err != nil {
		return nil, err
	}
	s := new(Session)
	if err := mode.Unmarshal(plain, s); err != nil {
		return nil, err
	}
	whose := s.Role != "" && s.RoleID != "" && s.Name != ""
	if s.OfKey != "" {
		whose = s.Role == "" && s.RoleID == "" && s.Name == "" && s.Policy == "" && len(s.PolicyARNs) == 0 && len(s.Tags) == 0
	}
	for _, key := range s.Transitive {
		if _, ok := s.Tags[key]; !ok {
			return nil, errMalformedSession
		}
	}
	if len(s.Parents) > MaxParents {
		return nil, errMalformedSession
	}
	if s.Schema != sessionSchema || s.Certificate || s.AccessKeyID == "" || len(s.Secret) == 0 || s.Account == "" || !whose || s.Expires <= s.Issued {
		return nil, errMalformedSession
	}
	if s.Policy != "" {
		// The policy was valid when the session was issued, so it fails to parse only if another release issued it. The
		// document is then nil, which denies everything.
		s.document, _ = policy.Parse(policy.IdentityPolicy, s.Policy)
	}
	return s, nil
}

// Child returns a session with the identity, the limits and the expiry of s. It has no access key yet.
func (s *Session) Child() *Session {
	return &Session{Account: s.Account, Role: s.Role, RoleID: s.RoleID, Generation: s.Generation, Name: s.Name,
		Issued: s.Issued, Expires: s.Expires, Tags: s.Tags, Policy: s.Policy, PolicyARNs: s.PolicyARNs,
		Issuer: s.Issuer, Federated: s.Federated, Subject: s.Subject, OfKey: s.OfKey, Transitive: s.Transitive,
		Parents: append(slices.Clone(s.Parents), s.AccessKeyID), NotAfter: s.NotAfter, Stored: s.Stored,
		Counted: s.Counted, Origin: s.Origin, Links: s.Links, Via: s.Via}
}

// Inherited returns the transitive tags. A session created from this one gets them in addition to its own tags.
func (s *Session) Inherited() map[string]string {
	tags := make(map[string]string, len(s.Transitive))
	for _, key := range s.Transitive {
		tags[key] = s.Tags[key]
	}
	return tags
}

// Limits returns the inline session policy, or nil if the session has no such policy.
func (s *Session) Limits() []Policy {
	if s.Policy == "" {
		return nil
	}
	return []Policy{{ID: "session policy", Document: s.document}}
}

// expired reports whether the session has expired at the given time.
func (s *Session) expired(now time.Time) bool { return now.UnixMilli() >= s.Expires }

// IssuedAhead is how far in the future a session's issue time may lie, in ms. Signatures allow the same clock skew.
const IssuedAhead = 5 * 60_000

// CheckIssued rejects a session whose issue time is more than IssuedAhead in the future. Such a session was issued
// while the cluster's clocks were ahead, so it would stay valid for longer than its requested duration. The parameter
// now is in Unix milliseconds.
func (s *Session) CheckIssued(now int64) error {
	if s.Certificate || s.Issued <= now+IssuedAhead {
		return nil
	}
	return expiredSession(s, "The session was issued while the cluster's clocks were ahead.")
}
