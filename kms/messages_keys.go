package kms

import "time"

// Requests and responses for keys and their metadata, lifecycle, material, policies, tags and grants.
type (
	// CreateKeyRequest creates a key. Empty fields take the same defaults as at AWS.
	CreateKeyRequest struct {
		KeySpec                        KeySpec           `json:"key_spec,omitempty"`
		KeyUsage                       KeyUsage          `json:"key_usage,omitempty"`
		Description                    string            `json:"description,omitempty" is:"later,noted,Description"`
		Origin                         Origin            `json:"origin,omitempty"`
		MultiRegion                    bool              `json:"multi_region,omitempty" is:"noted"`
		Tags                           map[string]string `json:"tags,omitempty" is:"later,Tags"`
		Policy                         PolicyDocument    `json:"policy,omitempty" is:"later,KeyPolicy"`
		BypassPolicyLockoutSafetyCheck bool              `json:"bypass_policy_lockout_safety_check,omitempty" is:"noted"`
		// CustomKeyStoreID is the key store of a key with the origin EXTERNAL_KEY_STORE.
		CustomKeyStoreID string `json:"custom_key_store_id,omitempty" is:"noted,later,StoreText"`
		// XksKeyID is the id by which that key store's proxy knows the external key.
		XksKeyID string `json:"xks_key_id,omitempty" is:"noted,later,StoreText"`
		// AliasName is the name of an alias to create together with the key.
		AliasName string `json:"alias_name,omitempty" is:"later,AliasName" since:"2"`
	}

	// KeyRequest names one key by id, key ARN, alias name or alias ARN.
	KeyRequest struct {
		KeyID string `json:"-" path:"key" is:"required,Key"`
	}

	// DescribeKeyRequest names the key to describe and can carry grant tokens.
	DescribeKeyRequest struct {
		KeyID       string   `json:"-" path:"key" is:"required,Key"`
		GrantTokens []string `json:"-" query:"grant_tokens" is:"GrantTokens"` // comma-separated grant tokens
	}

	// RegionalKey identifies the primary key or a replica key of a multi-Region key.
	RegionalKey struct {
		ARN    string `json:"arn"`
		Region string `json:"region"`
	}

	// MultiRegionConfiguration lists the related keys that share their id and key material with a multi-Region key.
	MultiRegionConfiguration struct {
		MultiRegionKeyType string        `json:"multi_region_key_type"` // PRIMARY or REPLICA
		PrimaryKey         RegionalKey   `json:"primary_key"`
		ReplicaKeys        []RegionalKey `json:"replica_keys"`
	}

	// UseEntry is the last successful use of a key by an operation or a caller.
	UseEntry struct {
		Operation    string    `json:"operation"`
		At           time.Time `json:"at"`
		EventID      string    `json:"event_id,omitempty"` // the event id of the audit record
		RequestID    string    `json:"request_id,omitempty"`
		PrincipalARN string    `json:"principal_arn,omitempty"`
	}

	// KeyMetadata describes a key. All times are in UTC.
	KeyMetadata struct {
		KeyID       string     `json:"key_id"`
		ARN         string     `json:"arn"`
		AccountID   string     `json:"account_id"`
		Region      string     `json:"region"`
		KeyState    KeyState   `json:"key_state"`
		Enabled     bool       `json:"enabled"`
		KeySpec     KeySpec    `json:"key_spec"`
		KeyUsage    KeyUsage   `json:"key_usage"`
		Origin      Origin     `json:"origin"`
		KeyManager  KeyManager `json:"key_manager"`
		Description string     `json:"description"`
		MultiRegion bool       `json:"multi_region"`

		// EncryptionAlgorithms is the list of encryption algorithms that the key supports. Only the algorithm list that
		// matches the key's usage is present.
		EncryptionAlgorithms    []EncryptionAlgorithm    `json:"encryption_algorithms,omitempty"`
		SigningAlgorithms       []SigningAlgorithm       `json:"signing_algorithms,omitempty"`
		MacAlgorithms           []MacAlgorithm           `json:"mac_algorithms,omitempty"`
		KeyAgreementAlgorithms  []KeyAgreementAlgorithm  `json:"key_agreement_algorithms,omitempty"`
		EncapsulationAlgorithms []EncapsulationAlgorithm `json:"encapsulation_algorithms,omitempty"`

		// CurrentKeyMaterialID is the id of the current key material, as 64 hexadecimal digits.
		CurrentKeyMaterialID string     `json:"current_key_material_id,omitempty"`
		CreatedAt            time.Time  `json:"created_at"`
		DeletionDate         *time.Time `json:"deletion_date,omitempty"`
		// whether the key is kept, even after its deletion date, until the deletion is approved
		NeedsApproval bool `json:"needs_approval,omitzero"`
		// PendingDeletionWindowInDays is the deletion window of a primary key that is waiting for its replica keys to
		// be deleted.
		PendingDeletionWindowInDays int32                     `json:"pending_deletion_window_in_days,omitzero"`
		ExpirationModel             ExpirationModel           `json:"expiration_model,omitempty"`
		ValidTo                     *time.Time                `json:"valid_to,omitempty"`
		MultiRegionConfiguration    *MultiRegionConfiguration `json:"multi_region_configuration,omitempty"`

		// LastUse is the most recent use of the key, which helps to judge whether the key is still needed. DescribeKey
		// and ScheduleKeyDeletion return it.
		LastUse       *UseEntry  `json:"last_use,omitempty"`
		RecentCallers []UseEntry `json:"recent_callers,omitempty"` // the key's recent callers, latest first

		// MinDecryptionVersion is the oldest version of the key material that decrypts. Earlier ones are retired.
		MinDecryptionVersion int `json:"min_decryption_version,omitzero"`
		// RotatedAfterMove says that a key from Vault has a newer version that Vault does not have.
		RotatedAfterMove bool `json:"rotated_after_move,omitzero"`
		// OwnMinimums says that the minimum versions of a key from Vault were set here, so that no move changes them.
		OwnMinimums bool `json:"own_minimums,omitzero"`
		// MinEncryptionVersion is the oldest version of the key material that Vault clients can choose for encryption.
		MinEncryptionVersion int `json:"min_encryption_version,omitzero"`
		// MovedVersions lists the numbers of the versions that were moved from Vault.
		MovedVersions []int `json:"moved_versions,omitempty"`
		// PinnedVersion is set for an asymmetric or HMAC key that has several versions in the Vault API. It is the one
		// version that all other APIs use.
		PinnedVersion int `json:"pinned_version,omitzero"`
		// WaitingVersions lists the versions that decrypt, but do not encrypt or sign until other sites have them.
		WaitingVersions []int `json:"waiting_versions,omitempty"`

		// CustomKeyStoreID is the key store of a key with the origin EXTERNAL_KEY_STORE.
		CustomKeyStoreID string `json:"custom_key_store_id,omitempty"`
		// XksKeyID is the id by which that key store's proxy knows the external key.
		XksKeyID string `json:"xks_key_id,omitempty"`

		// CurrentKeyVersion is the version of a symmetric encryption key that encrypts now. Numbers grow, with gaps.
		CurrentKeyVersion int `json:"current_key_version,omitzero"`
	}

	// KeyAnswer is the response of an operation that creates, reads or changes one key.
	KeyAnswer struct {
		Key KeyMetadata `json:"key"`
	}

	// ListRequest requests one page of a listing. A limit of 0 selects the default page size.
	ListRequest struct {
		Limit  int    `json:"-" query:"limit" is:"noted,Page1000"`
		Marker string `json:"-" query:"marker" is:"noted"`
	}

	// KeyEntry is one key of a listing.
	KeyEntry struct {
		KeyID string `json:"key_id"`
		ARN   string `json:"arn"`
	}

	// ListKeysAnswer is one page of keys. On the last page, NextMarker is empty.
	ListKeysAnswer struct {
		Keys       []KeyEntry `json:"keys"`
		NextMarker string     `json:"next_marker,omitempty"`
	}

	// UpdateKeyDescriptionRequest replaces a key's description.
	UpdateKeyDescriptionRequest struct {
		KeyID       string `json:"-" path:"key" is:"required,Key"`
		Description string `json:"description" is:"noted,Description"`
	}

	// ScheduleKeyDeletionRequest schedules the deletion of a key after a window of 7 to 30 days. The default is 30
	// days.
	ScheduleKeyDeletionRequest struct {
		KeyID               string `json:"-" path:"key" is:"required,Key"`
		PendingWindowInDays *int   `json:"pending_window_in_days,omitempty" is:"noted,Window"`
	}

	// KeyLastUsageAnswer reports when and by whom a key was last used since TrackingStartDate. LastUse is absent if the
	// key was not used.
	KeyLastUsageAnswer struct {
		KeyID             string     `json:"key_id"` // the ARN of the key
		KeyCreationDate   time.Time  `json:"key_creation_date"`
		TrackingStartDate time.Time  `json:"tracking_start_date"`
		LastUse           *UseEntry  `json:"last_use,omitempty"`
		Operations        []UseEntry `json:"operations"` // the last use of the key by each operation, latest first
		RecentCallers     []UseEntry `json:"recent_callers"`
		// SilentNodes is the number of nodes that did not respond. Uses on those nodes during the last hour may be
		// missing from the response.
		SilentNodes int `json:"silent_nodes"`

		// UsesByDay is the number of uses on each of the last 30 days, oldest first. Days without any use are omitted.
		UsesByDay []DayUses `json:"uses_by_day,omitempty"`
		// VersionUsage is present for a symmetric encryption key that has earlier versions.
		VersionUsage *VersionUsage `json:"version_usage,omitempty"`
	}

	// GetKeyPolicyAnswer carries the policy document.
	GetKeyPolicyAnswer struct {
		KeyID      string `json:"key_id"` // the ARN of the key
		PolicyName string `json:"policy_name"`
		Policy     string `json:"policy"` // the policy document as JSON text
	}

	// PutKeyPolicyRequest replaces a key's policy document.
	PutKeyPolicyRequest struct {
		KeyID string `json:"-" path:"key" is:"required,Key"`
		// PolicyName is the name of the key policy. The only valid name is "default".
		PolicyName                     string         `json:"policy_name,omitempty" is:"required,KeyPolicyName"`
		Policy                         PolicyDocument `json:"policy" is:"required,KeyPolicy"`
		BypassPolicyLockoutSafetyCheck bool           `json:"bypass_policy_lockout_safety_check,omitempty" is:"noted"`
	}

	// KeyListRequest requests one page of the items that belong to a key.
	KeyListRequest struct {
		KeyID  string `json:"-" path:"key" is:"required,Key"`
		Limit  int    `json:"-" query:"limit"`
		Marker string `json:"-" query:"marker"`
	}

	// ListKeyPoliciesAnswer lists the names of a key's policies. Every key has exactly one policy, named "default".
	ListKeyPoliciesAnswer struct {
		PolicyNames []string `json:"policy_names"`
		NextMarker  string   `json:"next_marker,omitempty"`
	}

	// TagResourceRequest sets tags of a key. Existing tags with the same names are replaced.
	TagResourceRequest struct {
		KeyID string            `json:"-" path:"key" is:"required,Key"`
		Tags  map[string]string `json:"tags" is:"required,Tags"`
	}

	// UntagResourceRequest removes tags from a key. Tags that do not exist are ignored.
	UntagResourceRequest struct {
		KeyID   string   `json:"-" path:"key" is:"required,Key"`
		TagKeys []string `json:"tag_keys" is:"required,TagKeys"`
	}

	// Tag is one tag of a listing.
	Tag struct {
		Key   string `json:"key"`
		Value string `json:"value"`
	}

	// ListResourceTagsAnswer is one page of a key's tags.
	ListResourceTagsAnswer struct {
		Tags       []Tag  `json:"tags"`
		NextMarker string `json:"next_marker,omitempty"`
	}

	// TagFilter matches resources that have the tag with one of the values, or with any value if none is given.
	TagFilter struct {
		Key    string   `json:"key"`
		Values []string `json:"values,omitempty"`
	}

	// GetResourcesRequest lists the tagged keys of the account and region, like GetResources of the AWS Resource Groups
	// Tagging API. It returns either the keys that match all filters or the keys in ResourceARNList. A request cannot
	// have both filters and that list. A page can be short or even empty although more keys follow. The listing is
	// complete only when the response has no marker.
	GetResourcesRequest struct {
		// ResourcesPerPage is the maximum number of keys on a page, from 1 to 100. A value of 0 means 50.
		ResourcesPerPage int `json:"limit,omitempty" is:"noted,Page100"`
		// TagsPerPage is the maximum number of tags on a page, from 100 to 500. A value of 0 means no limit.
		TagsPerPage int `json:"tags_per_page,omitempty" is:"noted,PageOfTags"`
		// TagFilters is a list of up to 50 tag filters, each with up to 20 values.
		TagFilters []TagFilter `json:"tag_filters,omitempty" is:"TagFilters"`
		// ResourceTypeFilters is the list of resource types to return: "kms" or "kms:key".
		ResourceTypeFilters []string `json:"resource_type_filters,omitempty" is:"noted,ResourceTypes"`
		// ResourceARNList is a list of up to 100 ARNs of the keys to return.
		ResourceARNList []string `json:"resource_arn_list,omitempty" is:"noted,ResourceARNs"`
		PaginationToken string   `json:"marker,omitempty" is:"noted"`
	}

	// ResourceTagMapping is a key and its tags.
	ResourceTagMapping struct {
		ResourceARN string `json:"resource_arn"`
		Tags        []Tag  `json:"tags"`
	}

	// GetResourcesAnswer is one page of tagged keys.
	GetResourcesAnswer struct {
		ResourceTagMappingList []ResourceTagMapping `json:"resources"`
		PaginationToken        string               `json:"next_marker,omitempty"`
	}
)

// Requests and responses for key rotation, key import and multi-Region keys.
type (
	// EnableKeyRotationRequest turns on automatic rotation with a period of 90 to 2560 days. The default is 365 days.
	EnableKeyRotationRequest struct {
		KeyID                string `json:"-" path:"key" is:"required,Key"`
		RotationPeriodInDays *int   `json:"rotation_period_in_days,omitempty" is:"noted,Rotation"`
	}

	// KeyRotationStatusAnswer describes the rotation settings of a key.
	KeyRotationStatusAnswer struct {
		KeyID                string     `json:"key_id"` // the ARN of the key
		KeyRotationEnabled   bool       `json:"key_rotation_enabled"`
		RotationPeriodInDays int        `json:"rotation_period_in_days,omitzero"`
		NextRotationDate     *time.Time `json:"next_rotation_date,omitempty"`
		// OnDemandRotations is the number of on-demand rotations so far. The AWS API allows 25 for a key.
		OnDemandRotations int `json:"on_demand_rotations"`
		// WaitingVersion is the newest version that decrypts, but does not encrypt or sign until other sites have it.
		WaitingVersion int `json:"waiting_version,omitzero"`
		// OnDemandRotationStartDate is the time of the latest on-demand rotation whose version still waits.
		OnDemandRotationStartDate *time.Time `json:"on_demand_rotation_start_date,omitempty"`
	}

	// ListKeyRotationsRequest requests one page of a key's rotations, or of all versions of its key material.
	ListKeyRotationsRequest struct {
		KeyID              string `json:"-" path:"key" is:"required,Key"`
		IncludeKeyMaterial string `json:"-" query:"include_key_material" is:"noted,Materials"` // ROTATIONS_ONLY (default) or ALL_KEY_MATERIAL
		Limit              int    `json:"-" query:"limit" is:"noted,Page1000"`
		Marker             string `json:"-" query:"marker" is:"noted"`
	}

	// RotationEntry describes one version of a key's material.
	RotationEntry struct {
		KeyID                  string       `json:"key_id"` // the ARN of the key
		KeyMaterialID          string       `json:"key_material_id"`
		KeyMaterialState       string       `json:"key_material_state"`
		KeyMaterialDescription string       `json:"key_material_description,omitempty"`
		RotationDate           *time.Time   `json:"rotation_date,omitempty"`
		RotationType           RotationType `json:"rotation_type,omitempty"`
		// ImportState is IMPORTED or PENDING_IMPORT. It is present only for imported key material.
		ImportState     string          `json:"import_state,omitempty"`
		ExpirationModel ExpirationModel `json:"expiration_model,omitempty"`
		ValidTo         *time.Time      `json:"valid_to,omitempty"`
		// KeyVersion is the number of the version. After a merge, two materials can have the same number.
		KeyVersion int `json:"key_version,omitzero"`
	}

	// ListKeyRotationsAnswer is one page of rotations, oldest first.
	ListKeyRotationsAnswer struct {
		Rotations  []RotationEntry `json:"rotations"`
		NextMarker string          `json:"next_marker,omitempty"`
	}

	// GetParametersForImportRequest requests a wrapping key for importing key material.
	GetParametersForImportRequest struct {
		KeyID             string            `json:"-" path:"key" is:"required,Key"`
		WrappingAlgorithm WrappingAlgorithm `json:"wrapping_algorithm" is:"required,noted,WrappingAlgorithm"`
		WrappingKeySpec   KeySpec           `json:"wrapping_key_spec" is:"required,noted,WrappingKeySpec"`
	}

	// GetParametersForImportAnswer carries the public wrapping key, as DER-encoded SPKI, and the matching import token.
	GetParametersForImportAnswer struct {
		KeyID             string    `json:"key_id"` // the ARN of the key
		ImportToken       []byte    `json:"import_token"`
		PublicKey         []byte    `json:"public_key"`
		ParametersValidTo time.Time `json:"parameters_valid_to"`
	}

	// ImportKeyMaterialRequest imports wrapped key material into a key whose origin is EXTERNAL.
	ImportKeyMaterialRequest struct {
		KeyID                string `json:"-" path:"key" is:"required,Key"`
		ImportToken          []byte `json:"import_token" is:"required,Blob"`
		EncryptedKeyMaterial []byte `json:"encrypted_key_material" is:"required,Blob"`
		// ExpirationModel says whether the key material expires. As at AWS, the default is KEY_MATERIAL_EXPIRES.
		ExpirationModel        ExpirationModel `json:"expiration_model,omitempty" is:"noted"`
		ValidTo                *time.Time      `json:"valid_to,omitempty" is:"noted"`
		ImportType             ImportType      `json:"import_type,omitempty" is:"noted"`
		KeyMaterialID          string          `json:"key_material_id,omitempty" is:"noted,Material"`
		KeyMaterialDescription string          `json:"key_material_description,omitempty" is:"noted"`
		// Vault marks the material as a version of a migrated transit key.
		Vault *VaultImport `json:"vault,omitempty" since:"2"`
	}

	// KeyMaterialAnswer identifies a key and one version of its material.
	KeyMaterialAnswer struct {
		KeyID         string `json:"key_id"` // the ARN of the key
		KeyMaterialID string `json:"key_material_id,omitempty"`
	}

	// DeleteImportedKeyMaterialRequest deletes the imported key material with the given id, or the current material if
	// no id is given.
	DeleteImportedKeyMaterialRequest struct {
		KeyID         string `json:"-" path:"key" is:"required,Key"`
		KeyMaterialID string `json:"key_material_id,omitempty" is:"noted,Material"`
	}

	// ReplicateKeyRequest creates a replica key of a multi-Region primary key in another region that the cluster
	// serves.
	ReplicateKeyRequest struct {
		KeyID                          string            `json:"-" path:"key" is:"required,Key"`
		ReplicaRegion                  string            `json:"replica_region" is:"required,Region"`
		Description                    string            `json:"description,omitempty" is:"noted,Description"`
		Policy                         PolicyDocument    `json:"policy,omitempty" is:"later,KeyPolicy"`
		Tags                           map[string]string `json:"tags,omitempty" is:"Tags"`
		BypassPolicyLockoutSafetyCheck bool              `json:"bypass_policy_lockout_safety_check,omitempty" is:"noted"`
	}

	// ReplicateKeyAnswer describes the new replica key.
	ReplicateKeyAnswer struct {
		Key    KeyMetadata       `json:"key"`
		Policy string            `json:"policy"` // the key policy as JSON text
		Tags   map[string]string `json:"tags,omitempty"`
	}

	// UpdatePrimaryRegionRequest makes a replica key the primary key.
	UpdatePrimaryRegionRequest struct {
		KeyID         string `json:"-" path:"key" is:"required,Key"`
		PrimaryRegion string `json:"primary_region" is:"required,Region"`
	}
)

// ExpirationModel says whether imported material expires.
type ExpirationModel string

// ImportType says whether an import restores a key's existing material or adds new material.
type ImportType string

// The values of ExpirationModel and ImportType.
const (
	MaterialExpires       ExpirationModel = "KEY_MATERIAL_EXPIRES"
	MaterialDoesNotExpire ExpirationModel = "KEY_MATERIAL_DOES_NOT_EXPIRE"

	ImportNewMaterial      ImportType = "NEW_KEY_MATERIAL"
	ImportExistingMaterial ImportType = "EXISTING_KEY_MATERIAL"
)

// ExpirationModels and ImportTypes list every value of their types.
var (
	ExpirationModels = []ExpirationModel{MaterialExpires, MaterialDoesNotExpire}
	ImportTypes      = []ImportType{ImportNewMaterial, ImportExistingMaterial}
)

// Requests and responses for grants.
type (
	// CreateGrantRequest lets a principal use a key.
	CreateGrantRequest struct {
		KeyID string `json:"-" path:"key" is:"required,Key"`
		// GranteePrincipal is the ARN of the principal that receives the grant.
		GranteePrincipal  string            `json:"grantee_principal" is:"required,later,Principal"`
		RetiringPrincipal string            `json:"retiring_principal,omitempty" is:"later,Principal"`
		Operations        []GrantOperation  `json:"operations" is:"required,later,noted,GrantOperations"`
		Constraints       *GrantConstraints `json:"constraints,omitempty"`
		// Name is the name of the grant. Repeating a request with the same name and parameters does not create a second
		// grant.
		Name        string   `json:"name,omitempty" is:"later,noted,GrantName"`
		GrantTokens []string `json:"grant_tokens,omitempty" is:"GrantTokens"`
		DryRun      bool     `json:"dry_run,omitempty" is:"DryRun"`
	}

	// CreateGrantAnswer identifies the grant. Every response carries a new grant token.
	CreateGrantAnswer struct {
		GrantID    string `json:"grant_id"`
		GrantToken string `json:"grant_token"`
	}

	// ListGrantsRequest pages through the grants of a key.
	ListGrantsRequest struct {
		KeyID            string `json:"-" path:"key" is:"required,Key"`
		GrantID          string `json:"-" query:"grant_id" is:"GrantOrGrantee"`
		GranteePrincipal string `json:"-" query:"grantee_principal" is:"noted"`
		Limit            int    `json:"-" query:"limit" is:"noted,Page100"`
		Marker           string `json:"-" query:"marker" is:"noted"`
	}

	// ListRetirableGrantsRequest pages through the grants that a principal may retire.
	ListRetirableGrantsRequest struct {
		// the ARN of the retiring principal
		RetiringPrincipal string `json:"-" query:"retiring_principal" is:"required,Principal"`
		Limit             int    `json:"-" query:"limit" is:"noted,Page100"`
		Marker            string `json:"-" query:"marker" is:"noted"`
	}

	// GrantEntry describes a grant.
	GrantEntry struct {
		GrantID           string            `json:"grant_id"`
		KeyID             string            `json:"key_id"` // the ARN of the key
		Name              string            `json:"name,omitempty"`
		GranteePrincipal  string            `json:"grantee_principal"`
		RetiringPrincipal string            `json:"retiring_principal,omitempty"`
		Operations        []GrantOperation  `json:"operations"`
		Constraints       *GrantConstraints `json:"constraints,omitempty"`
		IssuingAccount    string            `json:"issuing_account"`
		CreationDate      time.Time         `json:"creation_date"`
	}

	// ListGrantsAnswer is one page of grants.
	ListGrantsAnswer struct {
		Grants     []GrantEntry `json:"grants"`
		NextMarker string       `json:"next_marker,omitempty"`
	}

	// RetireGrantRequest retires a grant. The grant is identified by its token, or by the key ARN and the grant id.
	RetireGrantRequest struct {
		GrantToken string `json:"grant_token,omitempty"`
		KeyID      string `json:"key_id,omitempty"`
		GrantID    string `json:"grant_id,omitempty"`
		DryRun     bool   `json:"dry_run,omitempty" is:"DryRun"`
	}

	// RevokeGrantRequest revokes a grant of a key.
	RevokeGrantRequest struct {
		KeyID   string `json:"-" path:"key" is:"required,Key"`
		GrantID string `json:"grant_id" is:"required,noted,Grant"`
		DryRun  bool   `json:"dry_run,omitempty" is:"DryRun"`
	}
)
