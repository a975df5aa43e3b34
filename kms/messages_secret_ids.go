package kms

import "time"

// The messages of secret ids.
type (
	// CreateSecretIDRequest issues a secret id for a role that has a role id.
	CreateSecretIDRequest struct {
		Name string `json:"-" path:"name" is:"required,RoleName"`
		// the lifetime in seconds, or 0 for no end; by default and at most that of the role's secret ids
		Lifetime *int `json:"lifetime,omitempty" is:"noted,LoginLimit"`
		// the number of logins, or 0 for any; by default and at most that of the role's secret ids
		Uses *int `json:"uses,omitempty" is:"noted,LoginLimit"`
		// text that each login returns, of at most 1024 bytes in all
		Metadata map[string]string `json:"metadata,omitempty"`
	}

	// ImportSecretIDRequest registers a secret id that programs have already.
	ImportSecretIDRequest struct {
		Name string `json:"-" path:"name" is:"required,RoleName"`
		// the secret id
		SecretID SensitiveString `json:"secret_id" is:"required,SecretID"`
		// the lifetime in seconds, or 0 for no end; by default and at most that of the role's secret ids
		Lifetime *int `json:"lifetime,omitempty" is:"noted,LoginLimit"`
		// the number of logins, or 0 for any; by default and at most that of the role's secret ids
		Uses *int `json:"uses,omitempty" is:"noted,LoginLimit"`
		// text that each login returns, of at most 1024 bytes in all
		Metadata map[string]string `json:"metadata,omitempty"`
	}

	// ListSecretIDsRequest names the role whose secret ids are listed.
	ListSecretIDsRequest struct {
		Name   string `json:"-" path:"name" is:"required,RoleName"`
		Limit  int    `json:"-" query:"limit" is:"noted,Page1000"`
		Marker string `json:"-" query:"marker" is:"noted"`
	}

	// DeleteSecretIDRequest ends a secret id. The tokens of its logins go on.
	DeleteSecretIDRequest struct {
		Name string `json:"-" path:"name" is:"required,RoleName"`
		// the name of the secret id in lists
		Accessor string `json:"accessor" is:"required,Accessor"`
	}

	// SecretIDEntry describes a secret id.
	SecretIDEntry struct {
		// the name of the secret id in lists and audit records, which is no secret
		Accessor  string    `json:"accessor"`
		CreatedAt time.Time `json:"created_at"`
		// the end of its lifetime, if it has one
		ExpiresAt *time.Time `json:"expires_at,omitempty"`
		// the number of logins that are left, if they are counted
		UsesLeft int `json:"uses_left,omitzero"`
		// text that each login returns
		Metadata map[string]string `json:"metadata,omitempty"`
	}

	// SecretIDAnswer carries a new secret id.
	SecretIDAnswer struct {
		// the description of the secret id
		Entry SecretIDEntry `json:"entry"`
		// the secret id, unless it was imported
		SecretID SensitiveString `json:"secret_id,omitempty"`
	}

	// ListSecretIDsAnswer is a page of the secret ids that still work.
	ListSecretIDsAnswer struct {
		// the secret ids, sorted by accessor
		SecretIDs  []SecretIDEntry `json:"secret_ids"`
		NextMarker string          `json:"next_marker,omitempty"`
	}
)
