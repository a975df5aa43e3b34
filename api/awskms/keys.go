package awskms

import (
	"maps"
	"slices"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/paging"
)

const defaultPendingWindowDays = 30 // days

func keyActions() []*action {
	return []*action{
		bind(kms.OpCreateKey, toCreateKeyRequest, func(_ *kms.CreateKeyRequest, a *kms.KeyAnswer) *keyOutput {
			return toKeyOutput(a)
		}),
		bind(kms.OpDescribeKey,
			func(in *describeKeyInput) (*kms.DescribeKeyRequest, error) {
				return &kms.DescribeKeyRequest{KeyID: in.KeyID, GrantTokens: in.GrantTokens}, nil
			},
			func(_ *kms.DescribeKeyRequest, a *kms.KeyAnswer) *keyOutput { return toKeyOutput(a) }),
		listKeysAction(),
		bind(kms.OpEnableKey, toKeyRequest, emptyOutput[kms.KeyRequest, kms.KeyAnswer]),
		bind(kms.OpDisableKey, toKeyRequest, emptyOutput[kms.KeyRequest, kms.KeyAnswer]),
		bind(kms.OpScheduleKeyDeletion,
			func(in *scheduleDeletionInput) (*kms.ScheduleKeyDeletionRequest, error) {
				return &kms.ScheduleKeyDeletionRequest{KeyID: in.KeyID, PendingWindowInDays: in.PendingWindowInDays}, nil
			}, toScheduleOutput),
		bind(kms.OpCancelKeyDeletion, toKeyRequest, toKeyIDOutput),
		bind(kms.OpUpdateKeyDescription,
			func(in *descriptionInput) (*kms.UpdateKeyDescriptionRequest, error) {
				return &kms.UpdateKeyDescriptionRequest{KeyID: in.KeyID, Description: in.Description}, nil
			}, emptyOutput[kms.UpdateKeyDescriptionRequest, kms.KeyAnswer]),
		bind(kms.OpGetKeyLastUsage, toKeyRequest,
			func(_ *kms.KeyRequest, a *kms.KeyLastUsageAnswer) *lastUsageOutput {
				out := &lastUsageOutput{KeyID: a.KeyID, TrackingStartDate: toUnixMillis(a.TrackingStartDate),
					KeyCreationDate: toUnixMillis(a.KeyCreationDate)}
				if u := a.LastUse; u != nil {
					out.KeyLastUsage = &lastUsage{Operation: u.Operation, Timestamp: toUnixMillis(u.At),
						CloudTrailEventID: u.EventID, KmsRequestID: u.RequestID}
				}
				return out
			}),
		bind(kms.OpGetKeyPolicy,
			func(in *getPolicyInput) (*kms.KeyRequest, error) {
				return &kms.KeyRequest{KeyID: in.KeyID}, checkPolicyName(in.PolicyName)
			},
			func(_ *kms.KeyRequest, a *kms.GetKeyPolicyAnswer) *policyOutput {
				return &policyOutput{Policy: a.Policy, PolicyName: a.PolicyName}
			}),
		bind(kms.OpPutKeyPolicy,
			func(in *putPolicyInput) (*kms.PutKeyPolicyRequest, error) {
				return &kms.PutKeyPolicyRequest{KeyID: in.KeyID, PolicyName: in.PolicyName, Policy: kms.PolicyDocument(in.Policy),
					BypassPolicyLockoutSafetyCheck: in.BypassPolicyLockoutSafetyCheck}, nil
			}, emptyOutput[kms.PutKeyPolicyRequest, kms.GetKeyPolicyAnswer]),
		bind(kms.OpListKeyPolicies,
			func(in *keyListInput) (*kms.KeyListRequest, error) {
				return &kms.KeyListRequest{KeyID: in.KeyID, Limit: intOrZero(in.Limit), Marker: in.Marker}, nil
			},
			func(_ *kms.KeyListRequest, a *kms.ListKeyPoliciesAnswer) *policiesOutput {
				return &policiesOutput{PolicyNames: a.PolicyNames, NextMarker: a.NextMarker, Truncated: a.NextMarker != ""}
			}),
		bind(kms.OpTagResource,
			func(in *tagInput) (*kms.TagResourceRequest, error) {
				tags, err := tagMap(in.Tags)
				return &kms.TagResourceRequest{KeyID: in.KeyID, Tags: tags}, err
			}, emptyOutput[kms.TagResourceRequest, kms.Empty]),
		bind(kms.OpUntagResource,
			func(in *untagInput) (*kms.UntagResourceRequest, error) {
				return &kms.UntagResourceRequest{KeyID: in.KeyID, TagKeys: in.TagKeys}, nil
			}, emptyOutput[kms.UntagResourceRequest, kms.Empty]),
		bind(kms.OpListResourceTags,
			func(in *tagsInput) (*kms.KeyListRequest, error) {
				return &kms.KeyListRequest{KeyID: in.KeyID, Limit: min(intOrZero(in.Limit), maxTagsPage),
					Marker: in.Marker}, nil
			},
			func(_ *kms.KeyListRequest, a *kms.ListResourceTagsAnswer) *tagsOutput {
				return &tagsOutput{Tags: paging.Each(a.Tags, func(t kms.Tag) tag { return tag{TagKey: t.Key, TagValue: t.Value} }),
					NextMarker: a.NextMarker, Truncated: a.NextMarker != ""}
			}),
		bind(kms.OpReplicateKey,
			func(in *replicateInput) (*kms.ReplicateKeyRequest, error) {
				tags, err := tagMap(in.Tags)
				return &kms.ReplicateKeyRequest{KeyID: in.KeyID, ReplicaRegion: in.ReplicaRegion, Description: in.Description,
					Policy: kms.PolicyDocument(in.Policy), Tags: tags, BypassPolicyLockoutSafetyCheck: in.BypassPolicyLockoutSafetyCheck}, err
			},
			func(_ *kms.ReplicateKeyRequest, a *kms.ReplicateKeyAnswer) *replicateOutput {
				m := toKeyMetadata(&a.Key)
				m.CurrentKeyMaterialID = "" // This id appears only in the description of a key, not in this response.
				return &replicateOutput{ReplicaKeyMetadata: m, ReplicaPolicy: a.Policy, ReplicaTags: tagList(a.Tags)}
			}),
		bind(kms.OpUpdatePrimaryRegion,
			func(in *primaryRegionInput) (*kms.UpdatePrimaryRegionRequest, error) {
				return &kms.UpdatePrimaryRegionRequest{KeyID: in.KeyID, PrimaryRegion: in.PrimaryRegion}, nil
			}, emptyOutput[kms.UpdatePrimaryRegionRequest, kms.KeyAnswer]),
	}
}

// materialActions returns the actions that rotate and import key material.
func materialActions() []*action {
	return []*action{
		bind(kms.OpEnableKeyRotation,
			func(in *rotationInput) (*kms.EnableKeyRotationRequest, error) {
				return &kms.EnableKeyRotationRequest{KeyID: in.KeyID, RotationPeriodInDays: in.RotationPeriodInDays}, nil
			}, emptyOutput[kms.EnableKeyRotationRequest, kms.KeyRotationStatusAnswer]),
		bind(kms.OpDisableKeyRotation, toKeyRequest, emptyOutput[kms.KeyRequest, kms.KeyRotationStatusAnswer]),
		bind(kms.OpGetKeyRotationStatus, toKeyRequest,
			func(_ *kms.KeyRequest, a *kms.KeyRotationStatusAnswer) *rotationOutput {
				return &rotationOutput{KeyRotationEnabled: a.KeyRotationEnabled, KeyID: a.KeyID,
					RotationPeriodInDays:      a.RotationPeriodInDays,
					NextRotationDate:          optionalUnixMillis(a.NextRotationDate),
					OnDemandRotationStartDate: optionalUnixMillis(a.OnDemandRotationStartDate)}
			}),
		bind(kms.OpRotateKeyOnDemand, toKeyRequest, toKeyIDOutput),
		bind(kms.OpListKeyRotations,
			func(in *rotationsInput) (*kms.ListKeyRotationsRequest, error) {
				return &kms.ListKeyRotationsRequest{KeyID: in.KeyID, IncludeKeyMaterial: in.IncludeKeyMaterial,
					Limit: intOrZero(in.Limit), Marker: in.Marker}, nil
			},
			func(_ *kms.ListKeyRotationsRequest, a *kms.ListKeyRotationsAnswer) *rotationsOutput {
				return &rotationsOutput{Rotations: paging.Each(a.Rotations, toRotationEntry), NextMarker: a.NextMarker,
					Truncated: a.NextMarker != ""}
			}),
		bind(kms.OpGetParametersForImport,
			func(in *importParametersInput) (*kms.GetParametersForImportRequest, error) {
				return &kms.GetParametersForImportRequest{KeyID: in.KeyID, WrappingAlgorithm: in.WrappingAlgorithm,
					WrappingKeySpec: in.WrappingKeySpec}, nil
			},
			func(_ *kms.GetParametersForImportRequest, a *kms.GetParametersForImportAnswer) *importParametersOutput {
				return &importParametersOutput{KeyID: a.KeyID, ImportToken: a.ImportToken, PublicKey: a.PublicKey,
					ParametersValidTo: toUnixMillis(a.ParametersValidTo)}
			}),
		bind(kms.OpImportKeyMaterial,
			func(in *importInput) (*kms.ImportKeyMaterialRequest, error) {
				return &kms.ImportKeyMaterialRequest{KeyID: in.KeyID, ImportToken: in.ImportToken, EncryptedKeyMaterial: in.EncryptedKeyMaterial,
					ExpirationModel: in.ExpirationModel, ValidTo: in.ValidTo.time(), ImportType: in.ImportType,
					KeyMaterialID: in.KeyMaterialID, KeyMaterialDescription: in.KeyMaterialDescription}, nil
			},
			func(_ *kms.ImportKeyMaterialRequest, a *kms.KeyMaterialAnswer) *materialOutput {
				return (*materialOutput)(a)
			}),
		bind(kms.OpDeleteImportedKeyMaterial,
			func(in *materialInput) (*kms.DeleteImportedKeyMaterialRequest, error) {
				return &kms.DeleteImportedKeyMaterialRequest{KeyID: in.KeyID, KeyMaterialID: in.KeyMaterialID}, nil
			},
			func(_ *kms.DeleteImportedKeyMaterialRequest, a *kms.KeyMaterialAnswer) *materialOutput {
				return (*materialOutput)(a)
			}),
	}
}

func toCreateKeyRequest(in *createKeyInput) (*kms.CreateKeyRequest, error) {
	spec := in.KeySpec
	switch {
	case spec != "" && in.CustomerMasterKeySpec != "":
		return nil, kms.Errorf(kms.CodeValidation, "You cannot specify KeySpec and CustomerMasterKeySpec in the same request. CustomerMasterKeySpec is deprecated.")
	case spec == "":
		spec = in.CustomerMasterKeySpec
	}
	tags, err := tagMap(in.Tags)
	return &kms.CreateKeyRequest{KeySpec: spec, KeyUsage: in.KeyUsage, Description: in.Description, Origin: in.Origin, MultiRegion: in.MultiRegion,
		Tags: tags, CustomKeyStoreID: in.CustomKeyStoreID, XksKeyID: in.XksKeyID, Policy: kms.PolicyDocument(in.Policy), BypassPolicyLockoutSafetyCheck: in.BypassPolicyLockoutSafetyCheck}, err
}

// checkPolicyName rejects any policy name other than "default", the only policy that a key has.
func checkPolicyName(name string) error {
	if name != "" && name != "default" {
		return kms.Errorf(kms.CodeNotFound, "No such policy exists")
	}
	return nil
}

func toKeyRequest(in *keyInput) (*kms.KeyRequest, error) {
	return &kms.KeyRequest{KeyID: in.KeyID}, nil
}

// emptyOutput builds the response of operations that return an empty body at AWS.
func emptyOutput[Q, A any](*Q, *A) *empty { return &empty{} }

func toKeyIDOutput(_ *kms.KeyRequest, a *kms.KeyAnswer) *keyIDOutput {
	return &keyIDOutput{KeyID: a.Key.ARN}
}

func toScheduleOutput(q *kms.ScheduleKeyDeletionRequest, a *kms.KeyAnswer) *scheduleDeletionOutput {
	out := &scheduleDeletionOutput{KeyID: a.Key.ARN, DeletionDate: optionalUnixMillis(a.Key.DeletionDate),
		KeyState: a.Key.KeyState, PendingWindowInDays: defaultPendingWindowDays}
	if q.PendingWindowInDays != nil {
		out.PendingWindowInDays = *q.PendingWindowInDays
	}
	return out
}

func toKeyOutput(a *kms.KeyAnswer) *keyOutput { return &keyOutput{KeyMetadata: toKeyMetadata(&a.Key)} }

func toKeyMetadata(k *kms.KeyMetadata) keyMetadata {
	m := keyMetadata{
		AWSAccountID: k.AccountID, KeyID: k.KeyID, ARN: k.ARN, CreationDate: toUnixMillis(k.CreatedAt),
		Enabled:     k.Enabled,
		Description: k.Description,
		KeyUsage:    k.KeyUsage, KeyState: k.KeyState, DeletionDate: optionalUnixMillis(k.DeletionDate),
		ValidTo: optionalUnixMillis(k.ValidTo), Origin: k.Origin,
		ExpirationModel: k.ExpirationModel, KeyManager: k.KeyManager, CustomerMasterKeySpec: masterKeySpec(k.KeySpec), KeySpec: k.KeySpec,
		EncryptionAlgorithms: k.EncryptionAlgorithms, SigningAlgorithms: k.SigningAlgorithms, KeyAgreementAlgorithms: k.KeyAgreementAlgorithms,
		EncapsulationAlgorithms: k.EncapsulationAlgorithms, MacAlgorithms: k.MacAlgorithms, MultiRegion: k.MultiRegion,
		PendingDeletionWindowInDays: k.PendingDeletionWindowInDays, CurrentKeyMaterialID: k.CurrentKeyMaterialID,
	}
	if k.XksKeyID != "" {
		m.CustomKeyStoreID, m.XksKeyConfiguration = k.CustomKeyStoreID, &xksKey{k.XksKeyID}
	}
	if c := k.MultiRegionConfiguration; c != nil {
		m.MultiRegionConfiguration = &multiRegion{MultiRegionKeyType: c.MultiRegionKeyType, PrimaryKey: regionalKey(c.PrimaryKey),
			ReplicaKeys: paging.Each(c.ReplicaKeys, func(k kms.RegionalKey) regionalKey { return regionalKey(k) })}
	}
	return m
}

// masterKeySpec returns the value of the deprecated CustomerMasterKeySpec field, which is empty for newer key specs.
func masterKeySpec(spec kms.KeySpec) kms.KeySpec {
	switch spec {
	case kms.ECCNISTEdwards25519, kms.MLDSA44, kms.MLDSA65, kms.MLDSA87, kms.MLKEM512, kms.MLKEM768, kms.MLKEM1024:
		return ""
	}
	return spec
}

func toRotationEntry(r kms.RotationEntry) rotationEntry {
	return rotationEntry{KeyID: r.KeyID, KeyMaterialID: r.KeyMaterialID, KeyMaterialDescription: r.KeyMaterialDescription, ImportState: r.ImportState,
		KeyMaterialState: r.KeyMaterialState, ExpirationModel: r.ExpirationModel,
		ValidTo:      optionalUnixMillis(r.ValidTo),
		RotationDate: optionalUnixMillis(r.RotationDate), RotationType: r.RotationType}
}

// tagMap converts a validated list of tags to a map. It rejects a duplicate key, because one of the two values would be
// lost.
func tagMap(list []requestTag) (map[string]string, error) {
	if list == nil {
		return nil, nil
	}
	tags := make(map[string]string, len(list))
	for _, t := range list {
		if _, twice := tags[*t.TagKey]; twice {
			return nil, kms.Errorf(kms.CodeInvalidTag, "Duplicate tag keys")
		}
		tags[*t.TagKey] = *t.TagValue
	}
	return tags, nil
}

func tagList(tags map[string]string) []tag {
	list := make([]tag, 0, len(tags))
	for _, key := range slices.Sorted(maps.Keys(tags)) {
		list = append(list, tag{TagKey: key, TagValue: tags[key]})
	}
	return list
}

// intOrZero returns *n, or 0 if n is nil. The service treats 0 as the default.
func intOrZero(n *int) int {
	if n == nil {
		return 0
	}
	return *n
}
