package kms

import "time"

// Requests and answers about secrets.
type (
	// SecretRequest names a secret.
	SecretRequest struct {
		Name string `json:"-" path:"secret" is:"required,SecretName"`
	}

	// GetSecretRequest asks for a value of a secret.
	GetSecretRequest struct {
		Name    string `json:"-" path:"secret" is:"required,SecretName"`
		Version int    `json:"-" query:"version" is:"noted,SecretVersion"` // the newest when left out
	}

	// GetSecretAnswer carries a value of a secret.
	GetSecretAnswer struct {
		Value    Sensitive          `json:"value"`              // the text of a JSON object
		Version  SecretVersionEntry `json:"version"`            // which version it is
		Metadata map[string]string  `json:"metadata,omitempty"` // notes on the secret
	}

	// PutSecretRequest adds a version to a secret, and creates the secret if there is none.
	PutSecretRequest struct {
		Name  string    `json:"-" path:"secret" is:"required,SecretName"`
		Value Sensitive `json:"value" is:"required,SecretValue"`        // the text of a JSON object
		KeyID string    `json:"key_id,omitempty" is:"Key"`              // when left out: the key of the version before, or alias/kv/MOUNT, or alias/aws/kv
		CAS   *int      `json:"cas,omitempty" is:"noted,SecretVersion"` // write only if this is the newest version; 0: if there is none
	}

	// PutSecretAnswer describes the version that was written.
	PutSecretAnswer struct {
		Version   SecretVersionEntry `json:"version"`             // the new version
		Metadata  map[string]string  `json:"metadata,omitempty"`  // notes on the secret
		Destroyed []int              `json:"destroyed,omitempty"` // versions that the write destroyed, as the secret's max_versions asks
	}

	// SecretVersionEntry describes a version of a secret.
	SecretVersionEntry struct {
		Version   int        `json:"version"` // its number, from 1
		KeyID     string     `json:"key_id"`  // ARN
		CreatedAt time.Time  `json:"created_at"`
		DeletedAt *time.Time `json:"deleted_at,omitempty"` // since when it is hidden
		Destroyed bool       `json:"destroyed"`            // its value is gone for good
	}

	// SecretAnswer describes a secret, without its values.
	SecretAnswer struct {
		Name        string               `json:"name"`
		ARN         string               `json:"arn"`
		CreatedAt   time.Time            `json:"created_at"`
		UpdatedAt   time.Time            `json:"updated_at"`
		Versions    []SecretVersionEntry `json:"versions"`           // oldest first
		MaxVersions int                  `json:"max_versions"`       // a write destroys all but so many versions; 0: none
		CASRequired bool                 `json:"cas_required"`       // writes without cas are refused
		Metadata    map[string]string    `json:"metadata,omitempty"` // notes on the secret
	}

	// UpdateSecretRequest changes the settings that it has, and creates a secret without versions if there is none.
	UpdateSecretRequest struct {
		Name        string            `json:"-" path:"secret" is:"required,SecretName"`
		MaxVersions *int              `json:"max_versions,omitempty" is:"noted,SecretVersions"` // a write destroys all but so many versions; 0: none
		CASRequired *bool             `json:"cas_required,omitempty"`                           // writes without cas are refused
		Metadata    map[string]string `json:"metadata,omitzero"`                                // replaces all notes on the secret
	}

	// SecretVersionsRequest names versions of a secret.
	SecretVersionsRequest struct {
		Name     string `json:"-" path:"secret" is:"required,SecretName"`
		Versions []int  `json:"versions,omitempty" is:"SecretVersions"` // the newest when left out, but what is to be destroyed has to be named
	}

	// ListSecretsRequest pages through the names of secrets.
	ListSecretsRequest struct {
		Prefix    string `json:"-" query:"prefix" is:"noted,SecretPrefix"` // only names that begin with it
		Delimiter string `json:"-" query:"delimiter" is:"noted,Delimiter"` // a folder below the prefix is listed in place of the names in it
		KeyID     string `json:"-" query:"key_id" is:"Key"`                // only secrets with a version under this key
		Limit     int    `json:"-" query:"limit" is:"noted,Page1000"`
		Marker    string `json:"-" query:"marker" is:"noted"`
	}

	// ListSecretsAnswer is one page of names.
	ListSecretsAnswer struct {
		Names      []string `json:"names"` // ascending; those of folders end in a slash
		NextMarker string   `json:"next_marker,omitempty"`
	}
)
