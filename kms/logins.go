package kms

// The operations on auth mounts. All accounts share the paths below Vault's auth/, because a login has no caller yet.
// So only the operator account may say what a path means.
var (
	OpPutAuthMount = op[PutAuthMountRequest, AuthMountAnswer](Operation{
		Name: "PutAuthMount", Action: "lockstep:PutAuthMount", Source: sourceLockstep, Resource: ResourceCluster,
		Mutates: true, Revokes: true})
	OpListAuthMounts = op[Empty, ListAuthMountsAnswer](Operation{
		Name: "ListAuthMounts", Action: "lockstep:ListAuthMounts", Source: sourceLockstep, Resource: ResourceCluster})
	OpDeleteAuthMount = op[AuthMountRequest, Empty](Operation{
		Name: "DeleteAuthMount", Action: "lockstep:DeleteAuthMount", Source: sourceLockstep, Resource: ResourceCluster,
		Mutates: true, Revokes: true})
)

// OpRevokeOwnSession ends the caller's session. It is not in Operations, and has no action: it needs no
// permission, because it only takes the caller's own permissions away.
var OpRevokeOwnSession = op[Empty, Empty](Operation{
	Name: "RevokeOwnSession", Source: sourceLockstep, Resource: ResourceNone, Mutates: true, Revokes: true})

// The operations by which the Vault door prolongs the caller's stored token, and counts a use of it. They are not in
// Operations and need no permission, because the role's settings bound them.
var (
	OpRenewOwnSession = op[Empty, Empty](Operation{
		Name: "RenewOwnSession", Source: sourceLockstep, Resource: ResourceNone, Mutates: true})
	OpUseOwnSession = op[Empty, Empty](Operation{
		Name: "UseOwnSession", Source: sourceLockstep, Resource: ResourceNone, Mutates: true})
)

// AuthMount is the record that says what the logins at one path below Vault's auth/ mean.
type AuthMount struct {
	Schema      uint8  `cbor:"0,keyasint"` // always 1
	Path        string `cbor:"1,keyasint"`
	Account     string `cbor:"2,keyasint"`
	Issuer      string `cbor:"3,keyasint,omitempty"`
	RolePrefix  string `cbor:"4,keyasint,omitempty"`
	DefaultRole string `cbor:"5,keyasint,omitempty"`
}

// Revocations is the record of some of an account's revoked sessions. See auth/DESIGN.md.
type Revocations struct {
	Schema uint8 `cbor:"0,keyasint"` // always 1
	// Entries has 16 bytes for each session, as auth.Revoked describes.
	Entries []byte `cbor:"1,keyasint,omitempty"`
}

// RoleLogins holds the settings of a role for the logins of Vault's clients.
type RoleLogins struct {
	// the role_id of AppRole logins; without one, no secret id works
	RoleID string `json:"role_id,omitzero" cbor:"1,keyasint,omitempty"`
	// the longest lifetime of a new secret id in seconds, or 0 for no end
	SecretIDTTL int `json:"secret_id_ttl,omitzero" cbor:"2,keyasint,omitempty"`
	// the most logins with a new secret id, or 0 for any number
	SecretIDUses int `json:"secret_id_uses,omitzero" cbor:"3,keyasint,omitempty"`
	// the seconds that a token lasts until it is renewed, or 0 for sessions that cannot be renewed
	TokenTTL int `json:"token_ttl,omitzero" cbor:"4,keyasint,omitempty"`
	// the seconds after the login at which renewals end; 0 means token_ttl, or no end for periodic tokens
	TokenMaxTTL int `json:"token_max_ttl,omitzero" cbor:"5,keyasint,omitempty"`
	// whether each renewal gives token_ttl, whatever the client asks for
	TokenPeriodic bool `json:"token_periodic,omitzero" cbor:"6,keyasint,omitempty"`
	// the number of requests that a token may make, or 0 for any
	TokenUses int `json:"token_uses,omitzero" cbor:"7,keyasint,omitempty"`
	// whether a web identity token's azp may be other than the provider's client ids
	AnyAZP bool `json:"any_azp,omitzero" cbor:"8,keyasint,omitempty"`
	// the seconds by which a web identity token's times may be off; 0 means 300
	ClockLeeway int `json:"clock_leeway,omitzero" cbor:"9,keyasint,omitempty"`
}

// StoredToken is the record of a session that can be renewed or has counted uses. See service/iam/DESIGN.md.
type StoredToken struct {
	Schema uint8 `cbor:"0,keyasint"` // always 1
	// Session is an encoded auth.Session, which has the SHA-256 of the token in place of a secret.
	Session  []byte `cbor:"1,keyasint,omitempty"`
	Created  int64  `cbor:"2,keyasint,omitempty"` // Unix milliseconds
	Expires  int64  `cbor:"3,keyasint,omitempty"` // takes the place of the session's
	NotAfter int64  `cbor:"4,keyasint,omitempty"` // the expiry of the client certificate that logged in
	UsesLeft int    `cbor:"5,keyasint,omitempty"` // only for a session that is counted
	Epoch    uint64 `cbor:"6,keyasint,omitempty"` // see catalog.View.TokenEpoch
}
