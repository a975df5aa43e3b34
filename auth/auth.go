package auth

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/auth/sigv4"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// These are the types of principals that are not stored identities, spelled as in CloudTrail's userIdentity.type.
const (
	TypeAssumedRole = "AssumedRole"
	TypeWebIdentity = "WebIdentityUser"
)

// Ref identifies a revision of a record that a decision depends on. Kind and ID are opaque to this package.
type Ref struct {
	Kind     uint8
	ID       string
	Revision uint64
}

// Policy is an identity policy, a permissions boundary or a session policy of a principal.
type Policy struct {
	ID       string           // a managed policy's ARN, or an inline policy's identity and name
	Document *policy.Document // nil if the policy cannot be decrypted or parsed; it then denies everything
}

// Principal is an authenticated identity. It is immutable and may be shared.
type Principal struct {
	Account     string // 12 digits
	ARN         string
	UserID      string // "ROLE ID:SESSION NAME" for a session
	Type        string // kms.TypeRoot, kms.TypeUser, TypeAssumedRole or TypeWebIdentity
	Name        string // name of the user, or of the session's role
	AccessKeyID string
	Operator    bool              // belongs to the operator account, so it may be granted lockstep:* actions
	Tags        map[string]string // aws:PrincipalTag
	Refs        []Ref             // the records that define this identity and its permissions
	Holder      policy.Holder     // tells the user, or the session's role, apart from others of its name

	Identity  []Policy // identity policies
	Boundary  *Policy  // permissions boundary; nil if there is none
	Session   *Session // nil unless the caller uses a session, whether of a role, a user or a root
	Role      string   // the role's ARN, for TypeAssumedRole
	Federated string   // the provider's ARN, for TypeWebIdentity
	Origin    *Origin  // of a session or a web identity; nil if it is unknown

	KMIP *kms.KMIPClient // nil unless the caller came through the KMIP door

	identityDocuments []*policy.Document // the distinct documents of Identity
	sessionPolicies   []Policy           // session policies
	sessionDocuments  []*policy.Document // the documents of sessionPolicies
}

// Complete prepares a principal for Decide. Call it once the fields are set. Pass the session policies, if there are
// any.
func (p *Principal) Complete(limits []Policy) {
	p.sessionPolicies = limits
	for _, one := range p.Identity { // Include each document once, even if several groups have it.
		if one.Document == nil || !slices.Contains(p.identityDocuments, one.Document) {
			p.identityDocuments = append(p.identityDocuments, one.Document)
		}
	}
	for _, one := range limits {
		p.sessionDocuments = append(p.sessionDocuments, one.Document)
	}
}

// caller returns the principal in the form that policies match against.
func (p *Principal) caller() policy.Caller {
	c := policy.Caller{Account: p.Account, ARN: p.ARN, RoleARN: p.Role, Federated: p.Federated, Holder: p.Holder}
	switch p.Type {
	case kms.TypeRoot:
		c.Kind = policy.Root
	case kms.TypeUser:
		c.Kind = policy.User
	case TypeAssumedRole:
		c.Kind = policy.AssumedRole
	case TypeWebIdentity: // A web identity belongs to no account; it has only asked for a role.
		c.Kind, c.Account = policy.Federated, ""
	}
	return c
}

// NamedIn reports whether a role's trust policy has a statement that could allow the action to the principal.
func (p *Principal) NamedIn(trust *policy.Document, action string) bool {
	return policy.Names(trust, &policy.Request{Action: action, Caller: p.caller(), Context: &principalContext{principal: p}})
}

// Request holds the parts of an HTTP request that an authenticator needs, exactly as they arrived.
type Request struct {
	Method     string
	Host       string // the Host header
	RawPath    string // still escaped
	RawQuery   string
	Header     http.Header
	BodySHA256 func() [32]byte // computed on first call; nil if there is no body
	Source     string          // the caller's address without port
	TLS        *tls.ConnectionState
	Services   []string // the door's service names, as used in SigV4 scopes
	Regions    []string // the door's regions in SigV4 scopes; nil means the regions served
	Signed     bool     // the door accepts only SigV4 signatures
	Account    string   // the account whose trust anchors apply, if the door knows it without a header
	Untyped    bool     // the door ignores Content-Type, so the signature need not cover it
	KMIP       bool     // the door accepts only the certificates of KMIP clients
}

// Credential is an access key as stored in the Directory. It is immutable and may be shared.
type Credential struct {
	AccessKeyID string
	Secret      secret.Bytes
	Disabled    bool // the access key, its identity or its account is disabled
	Principal   Principal
}

// Anchor is a trust anchor: a certificate authority whose client certificates can assume roles in an account.
type Anchor struct {
	ARN   string
	Roots *x509.CertPool
	// Names holds the raw subjects in Roots, so that chains from other authorities can be skipped cheaply. It is nil if
	// the subjects are unknown.
	Names    map[string]struct{}
	Mappings []kms.CertificateMapping
	Ref      Ref
}

// Directory looks up identities. It is implemented by catalog.View. Its results are immutable.
type Directory interface {
	// Credential finds an access key of a user or root.
	Credential(accessKeyID string) (*Credential, bool)
	// Session decrypts a session token. It returns false if the token is not from this cluster.
	Session(token string) (*Session, bool)
	// Assumed returns the principal of a session. For a role session, the principal has the role's current permissions.
	// Assumed returns false if the session was revoked, the account is disabled, or the role was deleted. Recreating
	// the role does not revive its sessions. For a session without a role, the principal is the user or root that
	// requested the session. The access key that made that request must still be usable.
	Assumed(s *Session) (*Principal, bool)
	// SigningKeys returns the cache of SigV4 signing keys, which are derived from access key secrets. The cache lives
	// only as long as those secrets stay decrypted. A nil result disables caching.
	SigningKeys() *sigv4.Keys
	// KMIPClient returns the user that has or had a certificate, or nil. The account and name are from KMIPSubject.
	KMIPClient(account, name string, sha256 [32]byte) (p *Principal, enabled bool)
	// Anchors returns the trust anchors of an account.
	Anchors(account string) []*Anchor
	// AssumedByCertificate returns the principal of a client certificate that a trust anchor maps to a role. It returns
	// false if the role does not exist or does not trust the anchor.
	AssumedByCertificate(account string, a *Anchor, role string, cert *x509.Certificate) (*Principal, bool)
}

// Authenticator identifies the sender of a request. Its errors are of type *kms.Error. A failed authentication is
// CodeUnauthenticated, always with the same message and with a *Failure as its cause. A request that uses more than one
// scheme is CodeInvalidRequest.
type Authenticator interface {
	Authenticate(Directory, *Request) (*Principal, error)
}

// FailureKind says why authentication failed. It is for doors that report the reason to callers.
type FailureKind uint8

// The kinds of failures.
const (
	FailureMissing      FailureKind = iota + 1 // no credentials
	FailureUnknown                             // unknown or disabled access key
	FailureMismatch                            // wrong secret, or a signature made with a different secret
	FailureSkew                                // signed too long ago or in the future
	FailureIncomplete                          // malformed signature parameters, or a signature that covers too little
	FailureInvalidToken                        // a session token from another cluster, or for another access key
	FailureExpired                             // expired session
)

// Failure is the cause of a CodeUnauthenticated error and of every rejection of a web identity. It must not be shown to
// callers, because it would tell them, for example, whether an access key exists.
type Failure struct {
	Kind     FailureKind
	Message  string // in AWS's wording
	Identity string // the claimed access key ID, or ""
	// Reason is for the node's log and the audit record, and is "" if the request had no credentials. It contains no
	// secrets, but may quote the request.
	Reason string
	// Session is set if the request's session token is not valid. Unlike a secret, no token can be guessed.
	Session bool
	// Signature is set if a well-formed SigV4 signature does not match the request.
	Signature bool
	// Disabled is set if the secret was correct, but the access key may not be used.
	Disabled bool
	// Client is the KMIP client whose own certificate was refused, or nil.
	Client *Principal
	// Claim has the role that a refused client certificate would map to. See ClaimOf.
	Claim Claim
}

// Error returns the message.
func (f *Failure) Error() string { return f.Message }

// Clock returns the current time. It is time.Now outside tests.
type Clock func() time.Time
