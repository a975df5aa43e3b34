package awskms

import "github.com/lockstep-kms/lockstep/kms"

// requestTag is a tag in a request. Its fields are pointers, so that validation can tell an absent field from an empty
// string. The function hasField cannot do that here, because it sees only the top-level fields of a request.
type requestTag struct {
	TagKey   *string `json:"TagKey" is:"required,TagKey"`
	TagValue *string `json:"TagValue" is:"required,TagValue"`
}

// tag is a tag in a response.
type tag struct {
	TagKey   string `json:"TagKey"`
	TagValue string `json:"TagValue"`
}

// These are the input shapes of the operations on keys: metadata, lifecycle, policies, tags and material.
type (
	keyInput struct {
		KeyID string `json:"KeyId" is:"required,KeyID"`
	}

	createKeyInput struct {
		Policy                         string       `json:"Policy" is:"Policy"`
		Description                    string       `json:"Description" is:"Description"`
		KeyUsage                       kms.KeyUsage `json:"KeyUsage"`
		CustomerMasterKeySpec          kms.KeySpec  `json:"CustomerMasterKeySpec"`
		KeySpec                        kms.KeySpec  `json:"KeySpec"`
		Origin                         kms.Origin   `json:"Origin"`
		CustomKeyStoreID               string       `json:"CustomKeyStoreId" is:"StoreID"`
		BypassPolicyLockoutSafetyCheck bool         `json:"BypassPolicyLockoutSafetyCheck"`
		Tags                           []requestTag `json:"Tags"`
		MultiRegion                    bool         `json:"MultiRegion"`
		XksKeyID                       string       `json:"XksKeyId" is:"XksKey"`
	}

	describeKeyInput struct {
		KeyID       string   `json:"KeyId" is:"required,Key"`
		GrantTokens []string `json:"GrantTokens" is:"GrantTokens"`
	}

	listInput struct {
		Limit          *int     `json:"Limit" is:"Page1000"`
		Marker         string   `json:"Marker" is:"Marker"`
		ResourceOwners []string `json:"ResourceOwners" is:"ResourceOwners"`
	}

	scheduleDeletionInput struct {
		KeyID               string `json:"KeyId" is:"required,KeyID"`
		PendingWindowInDays *int   `json:"PendingWindowInDays" is:"Window"`
	}

	descriptionInput struct {
		KeyID       string `json:"KeyId" is:"required,KeyID"`
		Description string `json:"Description" is:"required,Description"`
	}

	getPolicyInput struct {
		KeyID      string `json:"KeyId" is:"required,KeyID"`
		PolicyName string `json:"PolicyName" is:"KeyPolicyName"`
	}

	putPolicyInput struct {
		KeyID                          string `json:"KeyId" is:"required,KeyID"`
		PolicyName                     string `json:"PolicyName" is:"KeyPolicyName"`
		Policy                         string `json:"Policy" is:"required,Policy"`
		BypassPolicyLockoutSafetyCheck bool   `json:"BypassPolicyLockoutSafetyCheck"`
	}

	keyListInput struct {
		KeyID  string `json:"KeyId" is:"required,KeyID"`
		Limit  *int   `json:"Limit" is:"Page1000"`
		Marker string `json:"Marker" is:"Marker"`
	}

	tagsInput struct {
		KeyID  string `json:"KeyId" is:"required,KeyID"`
		Limit  *int   `json:"Limit" is:"Page1000"`
		Marker string `json:"Marker" is:"Marker"`
	}

	tagInput struct {
		KeyID string       `json:"KeyId" is:"required,KeyID"`
		Tags  []requestTag `json:"Tags" is:"required"`
	}

	untagInput struct {
		KeyID   string   `json:"KeyId" is:"required,KeyID"`
		TagKeys []string `json:"TagKeys" is:"required,TagKeys"`
	}

	rotationInput struct {
		KeyID                string `json:"KeyId" is:"required,KeyID"`
		RotationPeriodInDays *int   `json:"RotationPeriodInDays" is:"Rotation"`
	}

	rotationsInput struct {
		KeyID              string `json:"KeyId" is:"required,KeyID"`
		IncludeKeyMaterial string `json:"IncludeKeyMaterial" is:"Materials"`
		Limit              *int   `json:"Limit" is:"Page1000"`
		Marker             string `json:"Marker" is:"Marker"`
	}

	importParametersInput struct {
		KeyID             string                `json:"KeyId" is:"required,KeyID"`
		WrappingAlgorithm kms.WrappingAlgorithm `json:"WrappingAlgorithm" is:"required"`
		WrappingKeySpec   kms.KeySpec           `json:"WrappingKeySpec" is:"required,WrappingKeySpec"`
	}

	importInput struct {
		KeyID                  string              `json:"KeyId" is:"required,KeyID"`
		ImportToken            []byte              `json:"ImportToken" is:"required,Blob"`
		EncryptedKeyMaterial   []byte              `json:"EncryptedKeyMaterial" is:"required,Blob"`
		ValidTo                unixMillis          `json:"ValidTo"`
		ExpirationModel        kms.ExpirationModel `json:"ExpirationModel"`
		ImportType             kms.ImportType      `json:"ImportType"`
		KeyMaterialDescription string              `json:"KeyMaterialDescription" is:"MaterialNote"`
		KeyMaterialID          string              `json:"KeyMaterialId" is:"Material"`
	}

	materialInput struct {
		KeyID         string `json:"KeyId" is:"required,KeyID"`
		KeyMaterialID string `json:"KeyMaterialId" is:"Material"`
	}

	replicateInput struct {
		KeyID                          string       `json:"KeyId" is:"required,KeyID"`
		ReplicaRegion                  string       `json:"ReplicaRegion" is:"required,Region"`
		Policy                         string       `json:"Policy" is:"Policy"`
		BypassPolicyLockoutSafetyCheck bool         `json:"BypassPolicyLockoutSafetyCheck"`
		Description                    string       `json:"Description" is:"Description"`
		Tags                           []requestTag `json:"Tags"`
	}

	primaryRegionInput struct {
		KeyID         string `json:"KeyId" is:"required,KeyID"`
		PrimaryRegion string `json:"PrimaryRegion" is:"required,Region"`
	}
)

// These are the output shapes of the operations on keys. The fields for custom key stores are never set.
type (
	empty struct{}

	keyMetadata struct {
		AWSAccountID                string                       `json:"AWSAccountId,omitempty"`
		KeyID                       string                       `json:"KeyId,omitempty"`
		ARN                         string                       `json:"Arn,omitempty"`
		CreationDate                unixMillis                   `json:"CreationDate,omitzero"`
		Enabled                     bool                         `json:"Enabled"`
		Description                 string                       `json:"Description"`
		KeyUsage                    kms.KeyUsage                 `json:"KeyUsage,omitempty"`
		KeyState                    kms.KeyState                 `json:"KeyState,omitempty"`
		DeletionDate                unixMillis                   `json:"DeletionDate,omitzero"`
		ValidTo                     unixMillis                   `json:"ValidTo,omitzero"`
		Origin                      kms.Origin                   `json:"Origin,omitempty"`
		CustomKeyStoreID            string                       `json:"CustomKeyStoreId,omitempty"`
		CloudHsmClusterID           string                       `json:"CloudHsmClusterId,omitempty"`
		ExpirationModel             kms.ExpirationModel          `json:"ExpirationModel,omitempty"`
		KeyManager                  kms.KeyManager               `json:"KeyManager,omitempty"`
		CustomerMasterKeySpec       kms.KeySpec                  `json:"CustomerMasterKeySpec,omitempty"`
		KeySpec                     kms.KeySpec                  `json:"KeySpec,omitempty"`
		EncryptionAlgorithms        []kms.EncryptionAlgorithm    `json:"EncryptionAlgorithms,omitempty"`
		SigningAlgorithms           []kms.SigningAlgorithm       `json:"SigningAlgorithms,omitempty"`
		KeyAgreementAlgorithms      []kms.KeyAgreementAlgorithm  `json:"KeyAgreementAlgorithms,omitempty"`
		EncapsulationAlgorithms     []kms.EncapsulationAlgorithm `json:"EncapsulationAlgorithms,omitempty"`
		MacAlgorithms               []kms.MacAlgorithm           `json:"MacAlgorithms,omitempty"`
		MultiRegion                 bool                         `json:"MultiRegion"`
		MultiRegionConfiguration    *multiRegion                 `json:"MultiRegionConfiguration,omitempty"`
		PendingDeletionWindowInDays int32                        `json:"PendingDeletionWindowInDays,omitzero"`
		XksKeyConfiguration         *xksKey                      `json:"XksKeyConfiguration,omitempty"`
		CurrentKeyMaterialID        string                       `json:"CurrentKeyMaterialId,omitempty"`
	}

	xksKey struct {
		ID string `json:"Id,omitempty"`
	}

	multiRegion struct {
		MultiRegionKeyType string        `json:"MultiRegionKeyType,omitempty"`
		PrimaryKey         regionalKey   `json:"PrimaryKey"`
		ReplicaKeys        []regionalKey `json:"ReplicaKeys"`
	}

	regionalKey struct {
		ARN    string `json:"Arn,omitempty"`
		Region string `json:"Region,omitempty"`
	}

	keyOutput struct {
		KeyMetadata keyMetadata `json:"KeyMetadata"`
	}

	keyIDOutput struct {
		KeyID string `json:"KeyId,omitempty"`
	}

	scheduleDeletionOutput struct {
		KeyID               string       `json:"KeyId,omitempty"`
		DeletionDate        unixMillis   `json:"DeletionDate,omitzero"`
		KeyState            kms.KeyState `json:"KeyState,omitempty"`
		PendingWindowInDays int          `json:"PendingWindowInDays,omitzero"`
	}

	keysOutput struct {
		Keys       []keyEntry `json:"Keys"`
		NextMarker string     `json:"NextMarker,omitempty"`
		Truncated  bool       `json:"Truncated"`
	}

	keyEntry struct {
		KeyID  string `json:"KeyId,omitempty"`
		KeyARN string `json:"KeyArn,omitempty"`
	}

	lastUsageOutput struct {
		KeyID             string     `json:"KeyId,omitempty"`
		KeyLastUsage      *lastUsage `json:"KeyLastUsage,omitempty"`
		TrackingStartDate unixMillis `json:"TrackingStartDate,omitzero"`
		KeyCreationDate   unixMillis `json:"KeyCreationDate,omitzero"`
	}

	lastUsage struct {
		Operation         string     `json:"Operation,omitempty"`
		Timestamp         unixMillis `json:"Timestamp,omitzero"`
		CloudTrailEventID string     `json:"CloudTrailEventId,omitempty"`
		KmsRequestID      string     `json:"KmsRequestId,omitempty"`
	}

	policyOutput struct {
		Policy     string `json:"Policy,omitempty"`
		PolicyName string `json:"PolicyName,omitempty"`
	}

	policiesOutput struct {
		PolicyNames []string `json:"PolicyNames"`
		NextMarker  string   `json:"NextMarker,omitempty"`
		Truncated   bool     `json:"Truncated"`
	}

	tagsOutput struct {
		Tags       []tag  `json:"Tags"`
		NextMarker string `json:"NextMarker,omitempty"`
		Truncated  bool   `json:"Truncated"`
	}

	// rotationOutput is the response of GetKeyRotationStatus. OnDemandRotationStartDate is set only while a rotation
	// is in progress, which here means that its version waits for other sites.
	rotationOutput struct {
		KeyRotationEnabled        bool       `json:"KeyRotationEnabled"`
		KeyID                     string     `json:"KeyId,omitempty"`
		RotationPeriodInDays      int        `json:"RotationPeriodInDays,omitzero"`
		NextRotationDate          unixMillis `json:"NextRotationDate,omitzero"`
		OnDemandRotationStartDate unixMillis `json:"OnDemandRotationStartDate,omitzero"`
	}

	rotationsOutput struct {
		Rotations  []rotationEntry `json:"Rotations"`
		NextMarker string          `json:"NextMarker,omitempty"`
		Truncated  bool            `json:"Truncated"`
	}

	rotationEntry struct {
		KeyID                  string              `json:"KeyId,omitempty"`
		KeyMaterialID          string              `json:"KeyMaterialId,omitempty"`
		KeyMaterialDescription string              `json:"KeyMaterialDescription,omitempty"`
		ImportState            string              `json:"ImportState,omitempty"`
		KeyMaterialState       string              `json:"KeyMaterialState,omitempty"`
		ExpirationModel        kms.ExpirationModel `json:"ExpirationModel,omitempty"`
		ValidTo                unixMillis          `json:"ValidTo,omitzero"`
		RotationDate           unixMillis          `json:"RotationDate,omitzero"`
		RotationType           kms.RotationType    `json:"RotationType,omitempty"`
	}

	importParametersOutput struct {
		KeyID             string     `json:"KeyId,omitempty"`
		ImportToken       []byte     `json:"ImportToken,omitempty"`
		PublicKey         []byte     `json:"PublicKey,omitempty"`
		ParametersValidTo unixMillis `json:"ParametersValidTo,omitzero"`
	}

	materialOutput struct {
		KeyID         string `json:"KeyId,omitempty"`
		KeyMaterialID string `json:"KeyMaterialId,omitempty"`
	}

	replicateOutput struct {
		ReplicaKeyMetadata keyMetadata `json:"ReplicaKeyMetadata"`
		ReplicaPolicy      string      `json:"ReplicaPolicy,omitempty"`
		ReplicaTags        []tag       `json:"ReplicaTags,omitempty"`
	}
)
