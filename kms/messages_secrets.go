package kms

import "time"

// Requests and responses for secrets.
type (
	// SecretRequest names a secret.
	SecretRequest struct {
		Name string `json:"-" path:"secret" is:"required,SecretName"`
	}

	// GetSecretRequest requests the value of one version of a secret.
	GetSecretRequest struct {
		Name string `json:"-" path:"secret" is:"required,SecretName"`
		// Version is the number of the version to read. The default is the newest version.
		Version int `json:"-" query:"version" is:"noted,SecretVersion"`
	}

	// GetSecretAnswer carries the value of one version of a secret.
	GetSecretAnswer struct {
		Value    Sensitive          `json:"value"`              // the value, as the text of a JSON object
		Version  SecretVersionEntry `json:"version"`            // the version that was read
		Metadata map[string]string  `json:"metadata,omitempty"` // the custom metadata of the secret
	}

	// PutSecretRequest adds a version to a secret. It creates the secret if the secret does not exist.
	PutSecretRequest struct {
		Name  string    `json:"-" path:"secret" is:"required,SecretName"`
		Value Sensitive `json:"value" is:"required,SecretValue"` // the value, as the text of a JSON object
		// KeyID is the key that encrypts the value. The default is the first of these that exists: the key of the
		// previous version, alias/kv/MOUNT (where MOUNT is the first segment of the secret's name), and alias/aws/kv.
		KeyID string `json:"key_id,omitempty" is:"Key"`
		// CAS is a check-and-set condition: the write succeeds only if this number is the newest version. A value of 0
		// requires that the secret has no version yet.
		CAS *int `json:"cas,omitempty" is:"noted,SecretVersion"`
	}

	// PutSecretAnswer describes the version that was written.
	PutSecretAnswer struct {
		Version  SecretVersionEntry `json:"version"`            // the new version
		Metadata map[string]string  `json:"metadata,omitempty"` // the custom metadata of the secret
		// Destroyed is the list of versions that this write destroyed because of the secret's max_versions setting.
		Destroyed []int `json:"destroyed,omitempty"`
		// Warnings says if the secret is close to its version limit, at which writes fail.
		Warnings []string `json:"warnings,omitempty"`
	}

	// SecretVersionEntry describes a version of a secret.
	SecretVersionEntry struct {
		Version   int        `json:"version"` // the version number, starting at 1
		KeyID     string     `json:"key_id"`  // the ARN of the key that encrypts the value
		CreatedAt time.Time  `json:"created_at"`
		DeletedAt *time.Time `json:"deleted_at,omitempty"` // the time at which the version was soft-deleted
		Destroyed bool       `json:"destroyed"`            // whether the value was permanently destroyed
		Imported  bool       `json:"imported,omitempty"`   // whether the version was copied from another system
		// DeletedAtSource says that only an import has hidden the version, so that a later one may bring it back.
		DeletedAtSource bool `json:"deleted_at_source,omitempty"`
		// UndeletedHere says that somebody has undeleted this imported version, so that no import hides it again.
		UndeletedHere bool `json:"undeleted_here,omitempty"`
	}

	// SecretAnswer describes a secret, without its values.
	SecretAnswer struct {
		Name      string               `json:"name"`
		ARN       string               `json:"arn"`
		CreatedAt time.Time            `json:"created_at"`
		UpdatedAt time.Time            `json:"updated_at"`
		Versions  []SecretVersionEntry `json:"versions"` // the versions of the secret, oldest first
		// MaxVersions is the secret's own setting, or 0 if it has none. A higher setting of its mount overrides it.
		MaxVersions int               `json:"max_versions"`
		CASRequired bool              `json:"cas_required"`       // whether writes without cas are rejected
		Metadata    map[string]string `json:"metadata,omitempty"` // the custom metadata of the secret
		// KeptVersions is the number of versions that a write keeps, by the settings of the secret and its mount. It
		// is absent if writes destroy nothing.
		KeptVersions int `json:"kept_versions,omitempty"`
		// NextWriteDestroys lists the versions that the next write destroys.
		NextWriteDestroys []int `json:"next_write_destroys,omitempty"`
		// Source identifies the system from which the secret was imported, if the import named it.
		Source string `json:"source,omitempty"`
		// SettingsImported says that the settings and the metadata were imported, and not changed since.
		SettingsImported bool `json:"settings_imported,omitempty"`
	}

	// UpdateSecretRequest changes the given settings of a secret. If the secret does not exist, it is created without
	// versions.
	UpdateSecretRequest struct {
		Name string `json:"-" path:"secret" is:"required,SecretName"`
		// MaxVersions is the number of versions that a write keeps, unless the mount's setting is higher. A value of 0
		// leaves the number to the mount.
		MaxVersions *int `json:"max_versions,omitempty" is:"noted,SecretVersions"`
		// CASRequired says whether writes without a cas value are rejected.
		CASRequired *bool `json:"cas_required,omitempty"`
		// Metadata replaces all of the secret's existing custom metadata.
		Metadata map[string]string `json:"metadata,omitzero"`
	}

	// ImportSecretRequest copies versions of a secret from another system, with their numbers and times. It adds only
	// versions above the secret's newest, and never destroys one, so it can be repeated. It fails if a version would
	// follow or replace one that was not imported. The settings apply only if the secret is new.
	ImportSecretRequest struct {
		Name string `json:"-" path:"secret" is:"required,SecretName"`
		// Versions is the list of versions in ascending order. Their numbers may have gaps, and their values have at
		// most 1 MiB together.
		Versions  []ImportedSecretVersion `json:"versions,omitempty" is:"SecretVersions"`
		CreatedAt *time.Time              `json:"created_at,omitempty"` // the time at which the secret was created
		// MaxVersions is the number of versions that later writes keep. A value of 0 leaves it to the mount.
		MaxVersions *int `json:"max_versions,omitempty" is:"noted,SecretVersions"`
		// CASRequired says whether later writes without a cas value are rejected.
		CASRequired *bool `json:"cas_required,omitempty"`
		// Metadata is the custom metadata of a new secret.
		Metadata map[string]string `json:"metadata,omitzero"`
		// Follow makes a secret whose versions were all imported follow its source. Versions with a value come back if
		// an import had hidden them, and the settings apply unless they were changed here.
		Follow bool `json:"follow,omitempty" since:"4"`
		// Source identifies the other system. With follow, the import fails if the secret came from a different one.
		Source string `json:"source,omitempty" is:"noted,SecretSource" since:"4"`
		// Hide lists the versions that the source no longer serves. They are soft-deleted. It needs follow.
		Hide   []int `json:"hide,omitempty" is:"SecretVersions" since:"4"`
		DryRun bool  `json:"dry_run,omitempty" is:"DryRun" since:"4"`
		// Planned is what a series of dry runs would add to the account, this one included.
		Planned *PlannedSecrets `json:"planned,omitempty" since:"4"`
	}

	// PlannedSecrets is what a dry run counts against the account's limits.
	PlannedSecrets struct {
		Secrets  int   `json:"secrets"`  // the number of new secrets
		Versions int   `json:"versions"` // the number of new versions that have a value
		Bytes    int64 `json:"bytes"`    // the size of their names, metadata and values
	}

	// ImportedSecretVersion is one version of a secret in another system.
	ImportedSecretVersion struct {
		Version int `json:"version"` // the version number
		// Value is the text of a JSON object. A deleted version without a value is stored as destroyed.
		Value     Sensitive  `json:"value,omitempty"`
		CreatedAt time.Time  `json:"created_at"`
		DeletedAt *time.Time `json:"deleted_at,omitempty"` // the time at which the version was soft-deleted
		Destroyed bool       `json:"destroyed,omitempty"`  // whether the value was permanently destroyed
	}

	// ImportSecretAnswer says which versions an import added.
	ImportSecretAnswer struct {
		Imported []int `json:"imported,omitempty"` // the versions that were added
		Skipped  []int `json:"skipped,omitempty"`  // the versions that were not above the secret's newest
		Current  int   `json:"current"`            // the secret's newest version now
	}

	// SecretVersionsRequest names versions of a secret.
	SecretVersionsRequest struct {
		Name string `json:"-" path:"secret" is:"required,SecretName"`
		// Versions is the list of version numbers. The default is the newest version, but versions to destroy must be
		// listed explicitly. An empty JSON list selects no version; the Go client omits an empty slice.
		Versions []int `json:"versions,omitempty" is:"SecretVersions"`
	}

	// ListSecretsRequest pages through the names of secrets.
	ListSecretsRequest struct {
		Prefix string `json:"-" query:"prefix" is:"noted,SecretPrefix"` // the prefix that listed names must have
		// Delimiter groups names into folders. Each folder below the prefix is listed in place of the names that it
		// contains.
		Delimiter string `json:"-" query:"delimiter" is:"noted,Delimiter"`
		// KeyID limits the listing to secrets that have a version encrypted with this key.
		KeyID  string `json:"-" query:"key_id" is:"Key"`
		Limit  int    `json:"-" query:"limit" is:"noted,Page1000"`
		Marker string `json:"-" query:"marker" is:"noted"`
		// Sizes adds the size of each secret to the response.
		Sizes bool `json:"-" query:"sizes" is:"noted"`
	}

	// ListSecretsAnswer is one page of secret names.
	ListSecretsAnswer struct {
		Names      []string `json:"names"` // the names in ascending order; folder names end in a slash
		NextMarker string   `json:"next_marker,omitempty"`
		// SizesKiB maps the name of each listed secret to the storage that it uses with all its versions, rounded up to
		// whole KiB. It is present only if sizes were requested, and omits folders.
		SizesKiB map[string]int `json:"sizes_kib,omitempty"`
	}
)
