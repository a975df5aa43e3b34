package kms

import "strings"

// These are the identity types, spelled as in CloudTrail's userIdentity.type where CloudTrail has them. A group cannot
// sign requests.
const (
	TypeRoot  = "Root"
	TypeUser  = "IAMUser"
	TypeGroup = "Group"
	TypeRole  = "Role"
)

// RootName stands for the account's root where a request takes a user name. It is not a valid name for a user.
const RootName = "<root_account>"

// Identity is an account's root, a user, a group of users, or a role that others assume. Names are case-insensitive,
// and are unique among an account's identities of the same type.
type Identity struct {
	Schema  uint8  `cbor:"0,keyasint"` // schema version, always 1
	Account string `cbor:"1,keyasint"` // 12 digits
	// the account id for the root; otherwise a type prefix and 16 letters, never reused
	ID       string `cbor:"2,keyasint"`
	Type     string `cbor:"3,keyasint"`
	Disabled bool   `cbor:"4,keyasint,omitempty"` // the user or role is suspended
	Created  int64  `cbor:"5,keyasint"`           // Unix milliseconds

	Name        string            `cbor:"6,keyasint,omitempty"`
	Path        string            `cbor:"7,keyasint,omitempty"` // begins and ends with '/'
	Description string            `cbor:"8,keyasint,omitempty"` // roles only
	Tags        map[string]string `cbor:"9,keyasint,omitempty"`
	Inline      map[string]string `cbor:"10,keyasint,omitempty"` // policy documents by name
	Attached    []string          `cbor:"11,keyasint,omitempty"` // ARNs of managed policies, sorted
	// ARN of the managed policy that is the permissions boundary; "" if there is none
	Boundary string   `cbor:"12,keyasint,omitempty"`
	Groups   []string `cbor:"13,keyasint,omitempty"` // sorted names of a user's groups

	Trust      string `cbor:"14,keyasint,omitempty"` // a role's trust policy, which says who may assume the role
	MaxSession int32  `cbor:"15,keyasint,omitempty"` // maximum duration of a role's sessions, in seconds
	// Bindings are those of Trust; see Policy.Bindings.
	Bindings map[string]string `cbor:"29,keyasint,omitempty"`
	// StrictTags makes Trust refuse a token whose session tags it does not allow. Otherwise the login drops the tags.
	StrictTags bool `cbor:"30,keyasint,omitempty"`
	// Predecessor is the unique ID of the name's previous user or role, "none" or "unknown". It is "" for an identity
	// that was created below level 10.
	Predecessor string `cbor:"31,keyasint,omitempty"`
	// ClaimTags maps the keys of session tags to the claims of a web identity token that supply their values.
	ClaimTags map[string]string `cbor:"28,keyasint,omitempty"`
	// Generation is copied into each session of a role. Changing it revokes all existing sessions.
	Generation uint32 `cbor:"16,keyasint,omitempty"`
	// A role's sessions are revoked if they were issued before this time (Unix milliseconds).
	ValidFrom int64 `cbor:"17,keyasint,omitempty"`

	// Changed has the time of the last change of each part that gives rights, for merges. The parts are "inline NAME",
	// "policy NAME", "group NAME", "boundary" and "trust". The part "" stands for all.
	Changed map[string]int64 `cbor:"18,keyasint,omitempty"`

	KMIP   *KMIPClient `cbor:"23,keyasint,omitempty"` // users only
	Logins *RoleLogins `cbor:"19,keyasint,omitempty"` // nil unless a role has such settings
}

// LoginSettings returns a copy of i.Logins, or the zero value.
func (i *Identity) LoginSettings() RoleLogins {
	if i.Logins == nil {
		return RoleLogins{}
	}
	return *i.Logins
}

// Key returns a string that identifies i within its account, for use in its record id. Names that differ only in case
// have the same key.
func (i *Identity) Key() string { return IdentityKey(i.Type, i.Name) }

// IdentityKey returns the Identity.Key for a type and name. It returns "" for the root, because an account has only one
// root.
func IdentityKey(kind, name string) string {
	if kind == TypeRoot {
		return ""
	}
	return kind + "/" + strings.ToLower(name)
}

// ARN returns the identity's ARN.
func (i *Identity) ARN(partition string) string {
	head := "arn:" + partition + ":iam::" + i.Account + ":"
	switch i.Type {
	case TypeRoot:
		return head + "root"
	case TypeUser:
		return head + "user" + i.Path + i.Name
	case TypeGroup:
		return head + "group" + i.Path + i.Name
	default:
		return head + "role" + i.Path + i.Name
	}
}

// Credential is an access key. Its secret is stored in recoverable form, because verifying a request signature requires
// the secret itself.
type Credential struct {
	Schema      uint8  `cbor:"0,keyasint"` // schema version, always 1
	AccessKeyID string `cbor:"1,keyasint"`
	Account     string `cbor:"2,keyasint"`
	// the holder's Identity.ID, so that a new identity of the same name does not inherit the access key
	Identity string    `cbor:"3,keyasint"`
	Secret   Sensitive `cbor:"4,keyasint"`
	Disabled bool      `cbor:"5,keyasint,omitempty"`
	Created  int64     `cbor:"6,keyasint"`
	Holder   string    `cbor:"7,keyasint,omitempty"` // the holder's Identity.Key; "" for the root
	// CreatedBy identifies the origin and the roles of the caller that created the credential, from level 5.
	CreatedBy string `cbor:"8,keyasint,omitempty"`
}

// PolicyVersion is one version of a managed policy.
type PolicyVersion struct {
	Number   uint32 `cbor:"1,keyasint"` // starts at 1, which AWS writes as "v1"
	Document string `cbor:"2,keyasint"`
	Created  int64  `cbor:"3,keyasint"` // Unix milliseconds
}

// ManagedPolicy is a policy that can be attached to the identities of an account.
type ManagedPolicy struct {
	Schema      uint8             `cbor:"0,keyasint"` // schema version, always 1
	Account     string            `cbor:"1,keyasint"`
	ID          string            `cbor:"2,keyasint"`
	Name        string            `cbor:"3,keyasint"`
	Path        string            `cbor:"4,keyasint"`
	Description string            `cbor:"5,keyasint,omitempty"`
	Tags        map[string]string `cbor:"6,keyasint,omitempty"`
	Versions    []PolicyVersion   `cbor:"7,keyasint"` // at most 5 versions, in ascending order
	Default     uint32            `cbor:"8,keyasint"` // number of the version that is in effect
	Created     int64             `cbor:"9,keyasint"`
	Updated     int64             `cbor:"10,keyasint"`
	Last        uint32            `cbor:"11,keyasint"` // highest version number issued so far; numbers are never reused
}

// ARN returns the policy's ARN.
func (p *ManagedPolicy) ARN(partition string) string {
	return "arn:" + partition + ":iam::" + p.Account + ":policy" + p.Path + p.Name
}

// Document returns the text of the default version, or "" if there is no such version.
func (p *ManagedPolicy) Document() string {
	for i := range p.Versions {
		if p.Versions[i].Number == p.Default {
			return p.Versions[i].Document
		}
	}
	return ""
}

// These are the types of identity providers.
const (
	ProviderOIDC        = "oidc-provider"
	ProviderTrustAnchor = "trust-anchor"
)

// Provider is an identity provider that an account trusts: an OpenID Connect issuer, or a certificate authority (a
// trust anchor).
type Provider struct {
	Schema  uint8  `cbor:"0,keyasint"` // schema version, always 1
	Account string `cbor:"1,keyasint"`
	Type    string `cbor:"2,keyasint"`
	Name    string `cbor:"3,keyasint"` // an issuer's URL without "https://", or a trust anchor's name
	Created int64  `cbor:"4,keyasint"`

	URL       string   `cbor:"5,keyasint,omitempty"` // the issuer's URL
	Audiences []string `cbor:"6,keyasint,omitempty"` // client ids accepted in the issuer's tokens
	// The CA in PEM. For an issuer, it signs the TLS certificate. For a trust anchor, it signs client certificates.
	CA   string `cbor:"7,keyasint,omitempty"`
	Keys string `cbor:"8,keyasint,omitempty"` // a JWK Set to use instead of the keys that the issuer serves

	// a trust anchor's mappings from certificates to roles; the first match wins
	Mappings []CertificateMapping `cbor:"9,keyasint,omitempty"`

	Tags map[string]string `cbor:"10,keyasint,omitempty"` // issuers only
	// An issuer's thumbprints are stored for clients to read, but are not used for verification.
	Thumbprints []string `cbor:"11,keyasint,omitempty"`

	// The client secret and the OAuth scopes with which the console signs people in.
	ClientSecret Sensitive `cbor:"12,keyasint,omitempty"`
	Scope        string    `cbor:"13,keyasint,omitempty"`
}

// ARN returns the provider's ARN.
func (p *Provider) ARN(partition string) string {
	service := "iam"
	if p.Type == ProviderTrustAnchor {
		service = "rolesanywhere"
	}
	return "arn:" + partition + ":" + service + "::" + p.Account + ":" + p.Type + "/" + p.Name
}

// CertificateMapping selects the role that a trust anchor's client certificate assumes. All non-empty fields must match
// the certificate, and '*' in a field matches any characters. At least one field besides Role must be set.
type CertificateMapping struct {
	// the name of the role to assume
	Role string `json:"role" cbor:"1,keyasint"`
	// a pattern for the common name of the certificate's subject
	CommonName string `json:"common_name,omitempty" cbor:"2,keyasint,omitempty"`
	// a pattern for any organizational unit of the certificate's subject
	Unit string `json:"organizational_unit,omitempty" cbor:"3,keyasint,omitempty"`
	// a pattern for any DNS name among the subject alternative names
	DNSName string `json:"dns_name,omitempty" cbor:"4,keyasint,omitempty"`
	// a pattern for any URI among the subject alternative names, such as a SPIFFE ID
	URI string `json:"uri,omitempty" cbor:"5,keyasint,omitempty"`
	// a pattern for any email address among the subject alternative names
	Email string `json:"email,omitempty" cbor:"6,keyasint,omitempty"`
}
