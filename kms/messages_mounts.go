package kms

import "time"

// Requests and responses for mounts.
type (
	// MountRequest names a mount.
	MountRequest struct {
		Path string `json:"-" path:"mount" is:"required,MountPath"`
	}

	// CreateMountRequest enables a mount.
	CreateMountRequest struct {
		Path        string  `json:"path" is:"required,MountPath"`          // the path, such as team/transit
		Type        string  `json:"type" is:"required,noted,MountType"`    // what the mount holds
		Description *string `json:"description,omitempty" is:"noted,Note"` // what the mount is for
		// MaxVersions is the number of versions that each secret of a KV mount keeps, unless the secret's own setting
		// is higher. A write destroys older versions. A value of 0 leaves the number to each secret.
		MaxVersions *int `json:"max_versions,omitempty" is:"noted,SecretVersions"`
		// CASRequired says whether writes to a KV mount without a cas value are rejected.
		CASRequired *bool `json:"cas_required,omitempty"`
		// DropOldest says whether a write to a secret that has the most versions possible destroys the oldest,
		// instead of being rejected. It is ignored if the mount already holds secrets.
		DropOldest *bool `json:"drop_oldest,omitempty"`
		// Tuning holds settings of Vault that have no effect here, and are kept for the tools that read them back.
		Tuning map[string]string `json:"tuning,omitempty"`
		// KVVersion is the KV version, 1 or 2, that the Vault API uses for the mount. The default is 2. With 1,
		// the default of max_versions is 10.
		KVVersion *int `json:"kv_version,omitempty" is:"noted,KVVersion" since:"4"`
		DryRun    bool `json:"dry_run,omitempty" is:"DryRun" since:"4"`
	}

	// UpdateMountRequest changes the given settings of a mount.
	UpdateMountRequest struct {
		Path        string  `json:"-" path:"mount" is:"required,MountPath"`
		Description *string `json:"description,omitempty" is:"noted,Note"` // what the mount is for
		// MaxVersions is the number of versions that each secret of a KV mount keeps, unless the secret's own setting
		// is higher. A write destroys older versions. A value of 0 leaves the number to each secret.
		MaxVersions *int `json:"max_versions,omitempty" is:"noted,SecretVersions"`
		// CASRequired says whether writes to a KV mount without a cas value are rejected.
		CASRequired *bool `json:"cas_required,omitempty"`
		// DropOldest says whether a write to a secret that has the most versions possible destroys the oldest,
		// instead of being rejected.
		DropOldest *bool `json:"drop_oldest,omitempty"`
		// Tuning holds settings of Vault that have no effect here, and are kept for the tools that read them back. An
		// empty value removes its entry, and entries that are not named stay.
		Tuning map[string]string `json:"tuning,omitempty"`
		// KVVersion is the KV version, 1 or 2, that the Vault API uses for an enabled mount.
		KVVersion *int `json:"kv_version,omitempty" is:"noted,KVVersion" since:"4"`
	}

	// MountAnswer describes a mount.
	MountAnswer struct {
		Path string `json:"path"` // the path, without a slash at either end
		Type string `json:"type"` // kv or transit
		// EnabledAt is the time at which the mount was created. It is absent for a mount that is there without that.
		EnabledAt   *time.Time `json:"enabled_at,omitempty"`
		Description string     `json:"description,omitempty"` // what the mount is for
		// MaxVersions is the number of versions that each secret keeps, unless its own setting is higher.
		MaxVersions int  `json:"max_versions"`
		CASRequired bool `json:"cas_required"` // whether writes without cas are rejected
		// DropOldest says whether a write to a secret that has the most versions possible destroys the oldest.
		DropOldest bool              `json:"drop_oldest"`
		Tuning     map[string]string `json:"tuning,omitempty"` // settings of Vault that have no effect here
		// VersionsAtRisk is the number of versions that the next writes of the mount's secrets destroy. It is counted
		// for a request that sets max_versions or drop_oldest.
		VersionsAtRisk int `json:"versions_at_risk,omitempty"`
		// SecretsAtRisk has the ARNs of up to ten of those secrets, as far as the caller may list them.
		SecretsAtRisk []string `json:"secrets_at_risk,omitempty"`
		// KVVersion is the KV version that the Vault API uses for the mount. It is absent for a transit mount.
		KVVersion int `json:"kv_version,omitempty"`
		// Warnings is set for a new mount whose secrets can also be reached through the paths of another.
		Warnings []string `json:"warnings,omitempty"`
	}

	// ListMountsRequest pages through the mounts.
	ListMountsRequest struct {
		Limit  int    `json:"-" query:"limit" is:"noted,Page1000"`
		Marker string `json:"-" query:"marker" is:"noted"`
	}

	// ListMountsAnswer is one page of mounts.
	ListMountsAnswer struct {
		Mounts     []MountAnswer `json:"mounts"` // the mounts, in the order of their paths
		NextMarker string        `json:"next_marker,omitempty"`
	}
)
