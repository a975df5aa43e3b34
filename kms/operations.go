package kms

import (
	"reflect"

	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// ResourceKind is the kind of resource that an operation acts on and is authorized against.
type ResourceKind string

// The resource kinds.
const (
	ResourceNone     ResourceKind = "none"     // no particular resource; authorized against *
	ResourceKey      ResourceKind = "key"      // one existing key
	ResourceAlias    ResourceKind = "alias"    // an alias and its target keys
	ResourceAccount  ResourceKind = "account"  // the caller's account as a whole
	ResourceCluster  ResourceKind = "cluster"  // lockstep:* actions, for the operator account only
	ResourceIdentity ResourceKind = "identity" // identities, policies and providers of the caller's account
	ResourceRole     ResourceKind = "role"     // a role in any account, governed by its own trust policy
	ResourceSecret   ResourceKind = "secret"   // a secret in the caller's account, or a prefix of secret names
	ResourceMount    ResourceKind = "mount"    // a mount in the caller's account
)

// Operation describes one API operation. Every operation is declared as a variable in this package.
type Operation struct {
	// Name is the metric label and the audit eventName. It matches AWS's name if AWS has the operation.
	Name     string
	Action   string // the policy action, "kms:Encrypt"
	Source   string // the audit eventSource, "kms.amazonaws.com"
	Resource ResourceKind
	// Mutates means that the operation requests a change, usually through a Raft entry. If it is false, the audit
	// record is marked readOnly.
	Mutates bool
	// Revokes means that the operation can take permissions away. Its response waits until all members have stopped
	// serving requests under the old permissions.
	Revokes bool
	// Crypto means that a node serves the operation from its own memory while its lease is valid, without contacting
	// the leader.
	Crypto  bool
	Used    bool      // a success counts as a use of the key (GetKeyLastUsage)
	Usage   KeyUsage  // the key usage that a Crypto operation requires; otherwise ""
	States  StateRule // the key states that allow an operation on a single key
	Created bool      // the REST door reports success with status 201
	Foreign bool      // accepts keys of other accounts, named by ARN
	// Open means that the caller need not be authenticated, because the request itself carries proof of an identity.
	Open             bool
	withoutPlaintext *Operation // the variant to use if the request asks for no plaintext
	request          reflect.Type
	response         reflect.Type
}

// For returns the operation against which the given request is authorized. That is usually o. But a request for a data
// key without its plaintext is authorized as GenerateDataKeyWithoutPlaintext, and one that retires no version as
// EnableKey.
func (o *Operation) For(request any) *Operation {
	if q, ok := request.(*RetireKeyVersionsRequest); ok && q.retiresNone() {
		return OpEnableKey
	}
	if q, ok := request.(interface{ withoutPlaintext() bool }); ok && o.withoutPlaintext != nil &&
		q.withoutPlaintext() {
		return o.withoutPlaintext
	}
	return o
}

// NewRequest returns a pointer to a zero request of the operation's type.
func (o *Operation) NewRequest() any { return reflect.New(o.request).Interface() }

// RequestType returns the struct type of the request.
func (o *Operation) RequestType() reflect.Type { return o.request }

// AnswerType returns the struct type of the response.
func (o *Operation) AnswerType() reflect.Type { return o.response }

const (
	sourceKMS        = "kms.amazonaws.com"
	sourceTagging    = "tagging.amazonaws.com"
	sourceSTS        = "sts.amazonaws.com"
	sourceCloudTrail = "cloudtrail.amazonaws.com"
	sourceLockstep   = "lockstep"
)

// op declares an operation. It returns a pointer to o, with the request and response types filled in.
func op[Request, Answer any](o Operation) *Operation {
	o.request, o.response = reflect.TypeFor[Request](), reflect.TypeFor[Answer]()
	return &o
}

// readOp declares a read-only management operation on one key. writeOp and revokeOp below declare operations that
// modify a key, and cryptoOp declares cryptographic operations.
func readOp[Request, Answer any](name string) *Operation {
	return op[Request, Answer](Operation{Name: name, Action: "kms:" + name, Source: sourceKMS, Resource: ResourceKey})
}

func writeOp[Request, Answer any](name string, states StateRule) *Operation {
	o := readOp[Request, Answer](name)
	o.Mutates, o.States = true, states
	return o
}

func revokeOp[Request, Answer any](name string, states StateRule) *Operation {
	o := writeOp[Request, Answer](name, states)
	o.Revokes = true
	return o
}

func cryptoOp[Request, Answer any](name string, usage KeyUsage) *Operation {
	o := readOp[Request, Answer](name)
	o.Crypto, o.Used, o.Usage, o.States, o.Foreign = true, true, usage, StatesUse, true
	return o
}

// keyStoreOp declares an operation on custom key stores.
func keyStoreOp[Request any](name string) *Operation {
	return op[Request, Empty](Operation{Name: name, Action: "kms:" + name, Source: sourceKMS, Resource: ResourceAccount, Mutates: true})
}

// revoking marks o as an operation that can take access away.
func revoking(o *Operation) *Operation {
	o.Revokes = true
	return o
}

// crossAccount lets an operation accept keys of other accounts, as its AWS reference page specifies under
// "Cross-account use".
func crossAccount(o *Operation) *Operation {
	o.Foreign = true
	return o
}

// withPlaintextFreeVariant links o to the operation that returns the same response without the plaintext.
func withPlaintextFreeVariant(o, bare *Operation) *Operation {
	o.withoutPlaintext = bare
	return o
}

// The operations are variables, so that code can refer to them without using strings.
var (
	OpCreateKey = op[CreateKeyRequest, KeyAnswer](Operation{
		Name: "CreateKey", Action: "kms:CreateKey", Source: sourceKMS, Resource: ResourceAccount, Mutates: true, Created: true})
	OpListKeys = op[ListRequest, ListKeysAnswer](Operation{
		Name: "ListKeys", Action: "kms:ListKeys", Source: sourceKMS, Resource: ResourceAccount})
	OpDescribeKey          = crossAccount(readOp[DescribeKeyRequest, KeyAnswer]("DescribeKey"))
	OpGetKeyLastUsage      = readOp[KeyRequest, KeyLastUsageAnswer]("GetKeyLastUsage")
	OpGetKeyPolicy         = readOp[KeyRequest, GetKeyPolicyAnswer]("GetKeyPolicy")
	OpListKeyPolicies      = readOp[KeyListRequest, ListKeyPoliciesAnswer]("ListKeyPolicies")
	OpListResourceTags     = readOp[KeyListRequest, ListResourceTagsAnswer]("ListResourceTags")
	OpGetKeyRotationStatus = crossAccount(readOp[KeyRequest, KeyRotationStatusAnswer]("GetKeyRotationStatus"))
	OpListKeyRotations     = readOp[ListKeyRotationsRequest, ListKeyRotationsAnswer]("ListKeyRotations")
	OpListGrants           = crossAccount(readOp[ListGrantsRequest, ListGrantsAnswer]("ListGrants"))

	OpEnableKey            = writeOp[KeyRequest, KeyAnswer]("EnableKey", StatesToggle)
	OpDisableKey           = revokeOp[KeyRequest, KeyAnswer]("DisableKey", StatesToggle)
	OpScheduleKeyDeletion  = revokeOp[ScheduleKeyDeletionRequest, KeyAnswer]("ScheduleKeyDeletion", StatesDelete)
	OpCancelKeyDeletion    = writeOp[KeyRequest, KeyAnswer]("CancelKeyDeletion", StatesCancel)
	OpUpdateKeyDescription = writeOp[UpdateKeyDescriptionRequest, KeyAnswer]("UpdateKeyDescription", StatesManage)
	OpPutKeyPolicy         = revokeOp[PutKeyPolicyRequest, GetKeyPolicyAnswer]("PutKeyPolicy", AnyState)
	// Changing tags counts as a revocation, because permissions can depend on tags.
	OpTagResource   = revokeOp[TagResourceRequest, Empty]("TagResource", StatesManage)
	OpUntagResource = revokeOp[UntagResourceRequest, Empty]("UntagResource", StatesManage)

	OpEnableKeyRotation  = writeOp[EnableKeyRotationRequest, KeyRotationStatusAnswer]("EnableKeyRotation", StatesRotate)
	OpDisableKeyRotation = writeOp[KeyRequest, KeyRotationStatusAnswer]("DisableKeyRotation", StatesRotate)
	OpRotateKeyOnDemand  = writeOp[KeyRequest, KeyAnswer]("RotateKeyOnDemand", StatesRotateOnDemand)

	OpGetParametersForImport = op[GetParametersForImportRequest, GetParametersForImportAnswer](Operation{
		Name: "GetParametersForImport", Action: "kms:GetParametersForImport", Source: sourceKMS, Resource: ResourceKey, States: StatesImport})
	OpImportKeyMaterial = writeOp[ImportKeyMaterialRequest, KeyMaterialAnswer]("ImportKeyMaterial",
		StatesImport)
	OpDeleteImportedKeyMaterial = revokeOp[DeleteImportedKeyMaterialRequest, KeyMaterialAnswer](
		"DeleteImportedKeyMaterial", StatesUnimport)

	OpReplicateKey = op[ReplicateKeyRequest, ReplicateKeyAnswer](Operation{
		Name: "ReplicateKey", Action: "kms:ReplicateKey", Source: sourceKMS, Resource: ResourceKey, Mutates: true, Created: true, States: StatesReplicate})
	OpUpdatePrimaryRegion = writeOp[UpdatePrimaryRegionRequest, KeyAnswer]("UpdatePrimaryRegion", StatesPromote)

	OpCreateGrant         = crossAccount(writeOp[CreateGrantRequest, CreateGrantAnswer]("CreateGrant", StatesUse))
	OpRevokeGrant         = crossAccount(revokeOp[RevokeGrantRequest, Empty]("RevokeGrant", AnyState))
	OpRetireGrant         = crossAccount(revokeOp[RetireGrantRequest, Empty]("RetireGrant", AnyState))
	OpListRetirableGrants = op[ListRetirableGrantsRequest, ListGrantsAnswer](Operation{
		Name: "ListRetirableGrants", Action: "kms:ListRetirableGrants", Source: sourceKMS, Resource: ResourceAccount})

	OpEncrypt         = cryptoOp[EncryptRequest, EncryptAnswer]("Encrypt", EncryptDecrypt)
	OpDecrypt         = cryptoOp[DecryptRequest, DecryptAnswer]("Decrypt", EncryptDecrypt)
	OpGenerateDataKey = withPlaintextFreeVariant(
		cryptoOp[GenerateDataKeyRequest, GenerateDataKeyAnswer]("GenerateDataKey", EncryptDecrypt),
		OpGenerateDataKeyWithoutPlaintext)
	OpGenerateDataKeyWithoutPlaintext = cryptoOp[GenerateDataKeyRequest, GenerateDataKeyAnswer](
		"GenerateDataKeyWithoutPlaintext", EncryptDecrypt)
	OpGenerateDataKeyPair = withPlaintextFreeVariant(
		cryptoOp[GenerateDataKeyPairRequest, GenerateDataKeyPairAnswer]("GenerateDataKeyPair", EncryptDecrypt),
		OpGenerateDataKeyPairWithoutPlaintext)
	OpGenerateDataKeyPairWithoutPlaintext = cryptoOp[GenerateDataKeyPairRequest, GenerateDataKeyPairAnswer](
		"GenerateDataKeyPairWithoutPlaintext", EncryptDecrypt)
	OpSign        = cryptoOp[SignRequest, SignAnswer]("Sign", SignVerify)
	OpVerify      = cryptoOp[VerifyRequest, VerifyAnswer]("Verify", SignVerify)
	OpGenerateMac = cryptoOp[GenerateMacRequest, GenerateMacAnswer]("GenerateMac",
		GenerateVerifyMac)
	OpVerifyMac          = cryptoOp[VerifyMacRequest, VerifyMacAnswer]("VerifyMac", GenerateVerifyMac)
	OpDeriveSharedSecret = cryptoOp[DeriveSharedSecretRequest, DeriveSharedSecretAnswer](
		"DeriveSharedSecret", KeyAgreement)
	OpEncapsulate = cryptoOp[EncapsulateRequest, EncapsulateAnswer]("Encapsulate",
		EncapsulateDecapsulate)
	OpDecapsulate = cryptoOp[DecapsulateRequest, DecapsulateAnswer]("Decapsulate",
		EncapsulateDecapsulate)

	OpReEncrypt = op[ReEncryptRequest, ReEncryptAnswer](Operation{
		Name: "ReEncrypt", Action: "kms:ReEncryptTo", Source: sourceKMS, Resource: ResourceKey, Crypto: true, Used: true, Usage: EncryptDecrypt, States: StatesUse, Foreign: true})
	OpGetPublicKey = op[GetPublicKeyRequest, GetPublicKeyAnswer](Operation{
		Name: "GetPublicKey", Action: "kms:GetPublicKey", Source: sourceKMS, Resource: ResourceKey, Crypto: true, States: StatesUse, Foreign: true})
	OpGenerateRandom = op[GenerateRandomRequest, GenerateRandomAnswer](Operation{
		Name: "GenerateRandom", Action: "kms:GenerateRandom", Source: sourceKMS, Resource: ResourceNone, Crypto: true})

	OpCreateAlias = op[CreateAliasRequest, AliasAnswer](Operation{
		Name: "CreateAlias", Action: "kms:CreateAlias", Source: sourceKMS, Resource: ResourceAlias, States: StatesManage, Mutates: true, Created: true})
	OpUpdateAlias = op[UpdateAliasRequest, AliasAnswer](Operation{
		Name: "UpdateAlias", Action: "kms:UpdateAlias", Source: sourceKMS, Resource: ResourceAlias, States: StatesManage, Mutates: true, Revokes: true})
	OpDeleteAlias = op[DeleteAliasRequest, Empty](Operation{
		Name: "DeleteAlias", Action: "kms:DeleteAlias", Source: sourceKMS, Resource: ResourceAlias, Mutates: true, Revokes: true})
	OpListAliases = op[ListAliasesRequest, ListAliasesAnswer](Operation{
		Name: "ListAliases", Action: "kms:ListAliases", Source: sourceKMS, Resource: ResourceAccount})

	// OpSearchKeys is authorized as kms:ListKeys. It needs no policy action of its own, because it shows only details
	// that the caller could get through other operations.
	OpSearchKeys = op[SearchKeysRequest, SearchKeysAnswer](Operation{
		Name: "SearchKeys", Action: "kms:ListKeys", Source: sourceKMS, Resource: ResourceAccount})
	OpGetResources = op[GetResourcesRequest, GetResourcesAnswer](Operation{
		Name: "GetResources", Action: "tag:GetResources", Source: sourceTagging, Resource: ResourceAccount})

	OpCreateCustomKeyStore = op[CreateCustomKeyStoreRequest, CreateCustomKeyStoreAnswer](Operation{
		Name: "CreateCustomKeyStore", Action: "kms:CreateCustomKeyStore", Source: sourceKMS, Resource: ResourceAccount, Mutates: true, Created: true})
	OpUpdateCustomKeyStore     = revoking(keyStoreOp[UpdateCustomKeyStoreRequest]("UpdateCustomKeyStore"))
	OpDeleteCustomKeyStore     = keyStoreOp[CustomKeyStoreRequest]("DeleteCustomKeyStore")
	OpConnectCustomKeyStore    = keyStoreOp[CustomKeyStoreRequest]("ConnectCustomKeyStore")
	OpDisconnectCustomKeyStore = revoking(keyStoreOp[CustomKeyStoreRequest]("DisconnectCustomKeyStore"))
	OpDescribeCustomKeyStores  = op[DescribeCustomKeyStoresRequest, DescribeCustomKeyStoresAnswer](Operation{
		Name: "DescribeCustomKeyStores", Action: "kms:DescribeCustomKeyStores", Source: sourceKMS, Resource: ResourceAccount})

	OpGetCallerIdentity = op[Empty, CallerIdentityAnswer](Operation{
		Name: "GetCallerIdentity", Action: "sts:GetCallerIdentity", Source: sourceSTS, Resource: ResourceNone})

	OpCreateAccount = op[CreateAccountRequest, CreateAccountAnswer](Operation{
		Name: "CreateAccount", Action: "lockstep:CreateAccount", Source: sourceLockstep, Resource: ResourceCluster, Mutates: true, Created: true})
	OpListAccounts = op[ListRequest, ListAccountsAnswer](Operation{
		Name: "ListAccounts", Action: "lockstep:ListAccounts", Source: sourceLockstep, Resource: ResourceCluster})
	OpDisableAccount = op[AccountRequest, AccountAnswer](Operation{
		Name: "DisableAccount", Action: "lockstep:DisableAccount", Source: sourceLockstep, Resource: ResourceCluster, Mutates: true, Revokes: true})
	OpSuspendAccount = revoking(clusterOp[AccountRequest, AccountAnswer]("SuspendAccount", Operation{Mutates: true}))
	OpResumeAccount  = clusterOp[AccountRequest, AccountAnswer]("ResumeAccount", Operation{Mutates: true})
	OpGetSetting     = op[SettingRequest, SettingAnswer](Operation{
		Name: "GetSetting", Action: "lockstep:GetSetting", Source: sourceLockstep, Resource: ResourceCluster})
	OpPutSetting = op[PutSettingRequest, SettingAnswer](Operation{
		Name: "PutSetting", Action: "lockstep:PutSetting", Source: sourceLockstep, Resource: ResourceCluster, Mutates: true, Revokes: true})
	OpLookupEvents = op[LookupEventsRequest, LookupEventsAnswer](Operation{
		Name: "LookupEvents", Action: "cloudtrail:LookupEvents", Source: sourceCloudTrail, Resource: ResourceAccount})
	OpGetAuditCheckpoint = op[Empty, AuditCheckpointAnswer](Operation{
		Name: "GetAuditCheckpoint", Action: "lockstep:GetAuditCheckpoint", Source: sourceLockstep, Resource: ResourceCluster})
	OpReadMembers = op[Empty, MembersAnswer](Operation{
		Name: "ReadMembers", Action: "lockstep:ReadMembers", Source: sourceLockstep, Resource: ResourceCluster})
	OpAllowMember = op[AllowMemberRequest, Empty](Operation{
		Name: "AllowMember", Action: "lockstep:AllowMember", Source: sourceLockstep, Resource: ResourceCluster, Mutates: true})
	OpRemoveMember = op[RemoveMemberRequest, Empty](Operation{
		Name: "RemoveMember", Action: "lockstep:RemoveMember", Source: sourceLockstep, Resource: ResourceCluster, Mutates: true})
	OpPromoteMember = op[MemberRequest, Empty](Operation{
		Name: "PromoteMember", Action: "lockstep:PromoteMember", Source: sourceLockstep, Resource: ResourceCluster, Mutates: true})
	OpDemoteMember = op[MemberRequest, Empty](Operation{
		Name: "DemoteMember", Action: "lockstep:DemoteMember", Source: sourceLockstep, Resource: ResourceCluster, Mutates: true})
	OpTransferLeadership = op[TransferLeadershipRequest, TransferLeadershipAnswer](Operation{
		Name: "TransferLeadership", Action: "lockstep:TransferLeadership", Source: sourceLockstep, Resource: ResourceCluster, Mutates: true})
	OpListSites = op[Empty, SitesAnswer](Operation{
		Name: "ListSites", Action: "lockstep:ListSites", Source: sourceLockstep, Resource: ResourceCluster})
	OpSetSiteBound = op[SetSiteBoundRequest, SitesAnswer](Operation{Name: "SetSiteBound",
		Action: "lockstep:SetSiteBound", Source: sourceLockstep, Resource: ResourceCluster,
		Mutates: true, Revokes: true})
	OpSwitchoverSite = op[SwitchoverSiteRequest, SitesAnswer](Operation{Name: "SwitchoverSite",
		Action: "lockstep:SwitchoverSite", Source: sourceLockstep, Resource: ResourceCluster, Mutates: true})
	OpGetLevel = op[Empty, LevelAnswer](Operation{
		Name: "GetLevel", Action: "lockstep:GetLevel", Source: sourceLockstep, Resource: ResourceCluster})
	OpTakeLevel = op[Empty, LevelAnswer](Operation{
		Name: "TakeLevel", Action: "lockstep:TakeLevel", Source: sourceLockstep, Resource: ResourceCluster, Mutates: true})
	OpHoldLevel = op[HoldLevelRequest, LevelAnswer](Operation{
		Name: "HoldLevel", Action: "lockstep:HoldLevel", Source: sourceLockstep, Resource: ResourceCluster, Mutates: true})
	OpRekey = op[ceremony.RekeyRequest, ceremony.RekeyAnswer](Operation{
		Name: "Rekey", Action: "lockstep:Rekey", Source: sourceLockstep, Resource: ResourceCluster, Mutates: true, Created: true})
	OpRekeyStatus = op[Empty, ceremony.RekeyStatusAnswer](Operation{
		Name: "RekeyStatus", Action: "lockstep:RekeyStatus", Source: sourceLockstep, Resource: ResourceCluster})
	OpRekeyProve = op[ceremony.KeySharesRequest, ceremony.RekeyStatusAnswer](Operation{
		Name: "RekeyProve", Action: "lockstep:RekeyProve", Source: sourceLockstep, Resource: ResourceCluster, Mutates: true})
	OpRekeyFinish = op[ceremony.KeySharesRequest, ceremony.RekeyFinishAnswer](Operation{
		Name: "RekeyFinish", Action: "lockstep:RekeyFinish", Source: sourceLockstep, Resource: ResourceCluster, Mutates: true})
	OpRekeyCancel = op[Empty, Empty](Operation{
		Name: "RekeyCancel", Action: "lockstep:RekeyCancel", Source: sourceLockstep, Resource: ResourceCluster, Mutates: true})
	OpGetClusterStatus = op[Empty, ClusterStatusAnswer](Operation{
		Name: "GetClusterStatus", Action: "lockstep:GetClusterStatus", Source: sourceLockstep, Resource: ResourceCluster})
	OpDestructionStatus = op[ceremony.DestructionStatusRequest, ceremony.DestructionStatusAnswer](Operation{
		Name: "DestructionStatus", Action: "lockstep:DestructionStatus", Source: sourceLockstep, Resource: ResourceCluster})
	OpGetAutoUnseal = op[Empty, ceremony.AutoUnsealAnswer](Operation{
		Name: "GetAutoUnseal", Action: "lockstep:GetAutoUnseal", Source: sourceLockstep, Resource: ResourceCluster})
	OpAddAutoUnseal = op[ceremony.AddAutoUnsealRequest, ceremony.AutoUnsealAnswer](Operation{
		Name: "AddAutoUnseal", Action: "lockstep:AddAutoUnseal", Source: sourceLockstep, Resource: ResourceCluster, Mutates: true})
	OpRemoveAutoUnseal = op[ceremony.RemoveAutoUnsealRequest, ceremony.AutoUnsealAnswer](Operation{
		Name: "RemoveAutoUnseal", Action: "lockstep:RemoveAutoUnseal", Source: sourceLockstep, Resource: ResourceCluster, Mutates: true})
	OpSaveSnapshot = op[ceremony.SaveSnapshotRequest, ceremony.SnapshotAnswer](Operation{
		Name: "SaveSnapshot", Action: "lockstep:SaveSnapshot", Source: sourceLockstep, Resource: ResourceCluster})
	OpStageSnapshot = op[ceremony.StageSnapshotRequest, Empty](Operation{
		Name: "StageSnapshot", Action: "lockstep:StageSnapshot", Source: sourceLockstep, Resource: ResourceCluster, Mutates: true})
	OpRestoreSnapshot = op[ceremony.RestoreSnapshotRequest, ceremony.RestoreSnapshotAnswer](Operation{
		Name: "RestoreSnapshot", Action: "lockstep:RestoreSnapshot", Source: sourceLockstep, Resource: ResourceCluster, Mutates: true, Revokes: true})
	OpMergeSnapshot = op[ceremony.MergeSnapshotRequest, ceremony.MergeSnapshotAnswer](Operation{
		Name: "MergeSnapshot", Action: "lockstep:MergeSnapshot", Source: sourceLockstep, Resource: ResourceCluster,
		Mutates: true, Revokes: true})
	OpRejoinSite = op[ceremony.RejoinSiteRequest, ceremony.RejoinSiteAnswer](Operation{
		Name: "RejoinSite", Action: "lockstep:RejoinSite", Source: sourceLockstep, Resource: ResourceCluster,
		Mutates: true, Revokes: true})
	OpResetKeyPolicy = op[ResetKeyPolicyRequest, ResetKeyPolicyAnswer](Operation{
		Name: "ResetKeyPolicy", Action: "lockstep:ResetKeyPolicy", Source: sourceLockstep, Resource: ResourceCluster,
		Mutates: true, Revokes: true})
	OpListLockedKeys = op[ListLockedKeysRequest, ListLockedKeysAnswer](Operation{
		Name: "ListLockedKeys", Action: "lockstep:ListLockedKeys", Source: sourceLockstep, Resource: ResourceCluster})
	OpRelease = op[ceremony.ReleaseRequest, ceremony.ReleaseAnswer](Operation{
		Name: "Release", Action: "lockstep:ReleaseRestored", Source: sourceLockstep, Resource: ResourceCluster,
		Mutates: true})
	OpSeal = op[SealRequest, SealAnswer](Operation{
		Name: "Seal", Action: "lockstep:Seal", Source: sourceLockstep, Resource: ResourceCluster, Mutates: true})
)
