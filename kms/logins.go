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
