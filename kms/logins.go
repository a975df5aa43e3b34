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

// The operations by which the Vault API acts on any token of the caller's account. They are not in Operations.
var (
	OpLookupToken = op[Empty, Empty](Operation{
		Name: "LookupToken", Action: "vault:LookupToken", Source: sourceLockstep, Resource: ResourceAccount})
	OpRenewToken = op[Empty, Empty](Operation{
		Name: "RenewToken", Action: "vault:RenewToken", Source: sourceLockstep, Resource: ResourceAccount,
		Mutates: true})
	OpRevokeToken = op[Empty, Empty](Operation{
		Name: "RevokeToken", Action: "vault:RevokeToken", Source: sourceLockstep, Resource: ResourceAccount,
		Mutates: true, Revokes: true})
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

// The operations on secret ids, with which Vault's clients log in to a role.
var (
	OpCreateSecretID = iamCreateOp[CreateSecretIDRequest, SecretIDAnswer]("CreateSecretID")
	OpImportSecretID = iamCreateOp[ImportSecretIDRequest, SecretIDAnswer]("ImportSecretID")
	OpListSecretIDs  = iamReadOp[ListSecretIDsRequest, ListSecretIDsAnswer]("ListSecretIDs")
	OpDeleteSecretID = iamRevokeOp[DeleteSecretIDRequest, Empty]("DeleteSecretID")
)

// SecretID is the record of a secret id. The record's id is a keyed hash of the secret.
type SecretID struct {
	Schema   uint8  `cbor:"0,keyasint"` // always 1
	Account  string `cbor:"1,keyasint"`
	Role     string `cbor:"2,keyasint"` // the role's name
	Identity string `cbor:"3,keyasint"` // the role's Identity.ID, which a later role of that name lacks
	Accessor string `cbor:"4,keyasint"`
	Created  int64  `cbor:"5,keyasint"`           // Unix milliseconds
	Expires  int64  `cbor:"6,keyasint,omitempty"` // 0 means never
	UsesLeft int    `cbor:"7,keyasint,omitempty"` // 0 means any number; the last use deletes the record
	Epoch    uint64 `cbor:"8,keyasint,omitempty"` // the only epoch in which UsesLeft is known to be right
	// Seed lets a node derive a secret that it generated again, for a request that is repeated.
	Seed     string            `cbor:"9,keyasint,omitempty"`
	Metadata map[string]string `cbor:"10,keyasint,omitempty"`

	CreatedBy string `cbor:"11,keyasint,omitempty"` // see Credential
}
