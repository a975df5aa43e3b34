package kms

import "time"

// The operations that describe, suspend and resume an identity.
var (
	OpDescribeAccess  = iamReadOp[AccessRequest, AccessAnswer]("DescribeAccess")
	OpSuspendAccess   = iamRevokeOp[AccessRequest, AccessAnswer]("SuspendAccess")
	OpResumeAccess    = iamRevokeOp[AccessRequest, AccessAnswer]("ResumeAccess")
	OpListSuspensions = iamReadOp[ListRequest, ListSuspensionsAnswer]("ListSuspensions")
)

// Suspension is the record of a name that is or was suspended. See auth/DESIGN.md.
type Suspension struct {
	Schema  uint8  `cbor:"0,keyasint"` // always 1
	Account string `cbor:"1,keyasint"`
	Issuer  string `cbor:"2,keyasint,omitempty"` // "" for a user or role
	Name    string `cbor:"3,keyasint"`           // the subject at Issuer ("" for all), or else an Identity.Key
	// Generation is copied into new sessions. Each suspension raises it, which ends all earlier sessions.
	Generation int64 `cbor:"4,keyasint"`
	Since      int64 `cbor:"5,keyasint,omitempty"` // Unix milliseconds; 0 unless the name is suspended now
	// FirstID and LastID are the unique IDs of the first and the last user or role of this name that was deleted.
	FirstID string `cbor:"6,keyasint,omitempty"`
	LastID  string `cbor:"7,keyasint,omitempty"`
}

// Values of AccessIdentity.Type.
const (
	AccessRoot      = "root"
	AccessUser      = "user"
	AccessRole      = "role"
	AccessFederated = "federated"
)

// The messages of these operations.
type (
	// AccessRequest names a user, a role, or a federated identity: a person or workload that signs in through a
	// provider. DescribeAccess without a name describes the caller, and needs no permission.
	AccessRequest struct {
		// NAME, user/NAME, role/NAME or an ARN; with issuer, the subject of a token, the common name of a certificate
		// or the accessor of a secret ID
		Name string `json:"name,omitempty" is:"noted,Reference"`
		// the URL or ARN of an OpenID Connect provider, the name or ARN of a trust anchor, or auth/MOUNT for AppRole
		Issuer string `json:"issuer,omitempty" is:"noted,Reference"`
		// whether the user, role or issuer may have been deleted, although its sessions are still valid
		Deleted bool `json:"deleted,omitempty" is:"noted"`
	}

	// AccessIdentity describes a root, a user, a role or a federated identity.
	AccessIdentity struct {
		Type string `json:"type"`          // "root", "user", "role" or "federated"
		Name string `json:"name"`          // the name of the user or role, or the subject at the issuer
		ARN  string `json:"arn,omitempty"` // the ARN of the root user, user or role
		// the ARN of a federated identity's provider or trust anchor, or auth/MOUNT
		Issuer      string     `json:"issuer,omitempty"`
		Deleted     bool       `json:"deleted,omitempty"`      // whether the user, role or issuer does not exist
		Suspended   bool       `json:"suspended"`              // whether the identity is suspended
		SuspendedAt *time.Time `json:"suspended_at,omitempty"` // the start of the suspension
	}

	// CredentialEntry describes a credential without its secret.
	CredentialEntry struct {
		// "access key", "KMIP certificate", "secret ID", "token", "session" or "client certificate"
		Type string `json:"type"`
		// the access key ID, the certificate's SHA-256 or serial number, or the accessor
		ID         string     `json:"id"`
		HolderARN  string     `json:"holder_arn"`             // the root user, user or role whose permissions it has
		Status     string     `json:"status"`                 // "active", "inactive", "expired" or "suspended"
		CreatedAt  time.Time  `json:"created_at"`             // the time of its creation
		ExpiresAt  *time.Time `json:"expires_at,omitempty"`   // the time of its expiry, if it has one
		LastUsedAt *time.Time `json:"last_used_at,omitempty"` // the time of its last use, if that is known
	}

	// AccessAnswer describes an identity and its credentials.
	AccessAnswer struct {
		Identity    AccessIdentity    `json:"identity"`    // the identity that the name stands for
		Credentials []CredentialEntry `json:"credentials"` // its stored credentials; most sessions are not stored
		// the long-lived credentials that it created for others, which its suspension does not stop
		Created []CredentialEntry `json:"created_for_others"`
		// sentences about what the lists and a suspension do not cover
		NotTraced []string `json:"not_traced"`
		// whether ResumeAccess changed nothing, because the identity was not suspended
		Unchanged bool `json:"unchanged,omitempty"`
	}

	// ListSuspensionsAnswer is one page of suspended identities.
	ListSuspensionsAnswer struct {
		Identities []AccessIdentity `json:"identities"` // the suspended identities, in no particular order
		NextMarker string           `json:"next_marker,omitempty"`
	}
)
