package kms

import "slices"

// API is a set of Lockstep's APIs. Combine the constants with |.
type API uint8

// Each operation belongs to one API. The other APIs also translate their requests into the operations of APIREST: an
// AWS Encrypt request, for example, runs OpEncrypt.
const (
	APIREST    API = 1 << iota // operations with a REST route
	APIAWS                     // operations that only the AWS APIs have
	APIKMIP                    // operations that only KMIP has
	APIVault                   // operations that only the Vault API has
	APIConsole                 // operations that only the web console has

	AnyAPI = ^API(0)
)

// operationTable lists every operation once. All other lists are derived from it, and keep its order.
var operationTable = []struct {
	api        API
	operations []*Operation
}{
	// Keys, accounts and the cluster
	{APIREST, []*Operation{
		OpCreateKey, OpListKeys, OpDescribeKey, OpGetKeyLastUsage, OpGetKeyPolicy, OpListKeyPolicies,
		OpListResourceTags,
		OpGetKeyRotationStatus, OpListKeyRotations, OpListGrants,
		OpEnableKey, OpDisableKey, OpScheduleKeyDeletion, OpCancelKeyDeletion, OpUpdateKeyDescription, OpPutKeyPolicy,
		OpTagResource, OpUntagResource,
		OpEnableKeyRotation, OpDisableKeyRotation, OpRotateKeyOnDemand,
		OpGetParametersForImport, OpImportKeyMaterial, OpDeleteImportedKeyMaterial, OpReplicateKey,
		OpUpdatePrimaryRegion,
		OpCreateGrant, OpRevokeGrant, OpRetireGrant, OpListRetirableGrants,
		OpEncrypt, OpDecrypt, OpReEncrypt, OpGenerateDataKey, OpGenerateDataKeyWithoutPlaintext, OpGenerateDataKeyPair,
		OpGenerateDataKeyPairWithoutPlaintext,
		OpSign, OpVerify, OpGenerateMac, OpVerifyMac, OpGetPublicKey, OpDeriveSharedSecret, OpEncapsulate,
		OpDecapsulate, OpGenerateRandom,
		OpCreateAlias, OpUpdateAlias, OpDeleteAlias, OpListAliases,
		OpCreateCustomKeyStore, OpUpdateCustomKeyStore, OpDeleteCustomKeyStore, OpDescribeCustomKeyStores,
		OpConnectCustomKeyStore, OpDisconnectCustomKeyStore,
		OpSearchKeys, OpGetResources, OpGetCallerIdentity,
		OpCreateAccount, OpListAccounts, OpDisableAccount, OpSuspendAccount, OpResumeAccount,
		OpPutAuthMount, OpListAuthMounts, OpDeleteAuthMount,
		OpGetSetting, OpPutSetting, OpLookupEvents, OpGetAuditCheckpoint, OpReadMembers, OpAllowMember, OpRemoveMember,
		OpPromoteMember, OpDemoteMember, OpTransferLeadership,
		OpListSites, OpSetSiteBound, OpSwitchoverSite, OpRejoinSite,
		OpGetLevel, OpTakeLevel, OpHoldLevel, OpRekey, OpRekeyStatus, OpRekeyProve, OpRekeyFinish, OpRekeyCancel,
		OpDestructionStatus, OpGetClusterStatus,
		OpResetKeyPolicy, OpListLockedKeys,
		OpGetAutoUnseal, OpAddAutoUnseal, OpRemoveAutoUnseal, OpSaveSnapshot, OpStageSnapshot, OpRestoreSnapshot,
		OpSeal,
		OpMergeSnapshot,
		OpRelease,
		OpListOpenItems, OpAcceptOpenItems, OpDismissOpenItems,
		OpEnableApprovals, OpDisableApprovals, OpListApprovals, OpDescribeApproval, OpApproveRequests, OpRejectRequests,
	}},
	// Identities and sessions
	{APIREST, []*Operation{
		OpCreateUser, OpGetUser, OpListUsers, OpDeleteUser, OpTagUser, OpUntagUser,
		OpCreateGroup, OpGetGroup, OpListGroups, OpDeleteGroup, OpAddUserToGroup, OpRemoveUserFromGroup,
		OpListGroupsForUser,
		OpCreateRole, OpGetRole, OpListRoles, OpDeleteRole, OpUpdateRole, OpUpdateAssumeRolePolicy, OpTagRole,
		OpUntagRole, OpRevokeSessions,
		OpCreateAccessKey, OpListAccessKeys, OpUpdateAccessKey, OpDeleteAccessKey, OpGetAccessKeyLastUsed,
		OpCreateSecretID, OpImportSecretID, OpListSecretIDs, OpDeleteSecretID,
		OpDescribeAccess, OpSuspendAccess, OpResumeAccess, OpListSuspensions,
		OpCreatePolicy, OpGetPolicy, OpListPolicies, OpDeletePolicy,
		OpCreatePolicyVersion, OpGetPolicyVersion, OpListPolicyVersions, OpSetDefaultPolicyVersion,
		OpDeletePolicyVersion,
		OpTagPolicy, OpUntagPolicy, OpListEntitiesForPolicy,
		OpAttachUserPolicy, OpAttachGroupPolicy, OpAttachRolePolicy, OpDetachUserPolicy, OpDetachGroupPolicy,
		OpDetachRolePolicy,
		OpListAttachedUserPolicies, OpListAttachedGroupPolicies, OpListAttachedRolePolicies,
		OpPutUserPolicy, OpPutGroupPolicy, OpPutRolePolicy, OpGetUserPolicy, OpGetGroupPolicy, OpGetRolePolicy,
		OpDeleteUserPolicy, OpDeleteGroupPolicy, OpDeleteRolePolicy, OpListUserPolicies, OpListGroupPolicies,
		OpListRolePolicies,
		OpPutUserPermissionsBoundary, OpPutRolePermissionsBoundary, OpDeleteUserPermissionsBoundary,
		OpDeleteRolePermissionsBoundary,
		OpCreateOIDCProvider, OpGetOIDCProvider, OpListOIDCProviders, OpUpdateOIDCProvider, OpDeleteOIDCProvider,
		OpAddClientIDToOIDCProvider, OpRemoveClientIDFromOIDCProvider,
		OpUpdateOIDCThumbprint, OpTagOIDCProvider, OpUntagOIDCProvider,
		OpCreateTrustAnchor, OpGetTrustAnchor, OpListTrustAnchors, OpUpdateTrustAnchor, OpDeleteTrustAnchor,
		OpCreateAccountAlias, OpListAccountAliases, OpDeleteAccountAlias,
		OpSimulatePrincipalPolicy, OpWhoCan, OpWhoCanAccess, OpListAccess,
		OpAssumeRole, OpAssumeRoleWithWebIdentity, OpGetSessionToken,
	}},
	// Secrets and mounts
	{APIREST, []*Operation{
		OpGetSecret, OpPutSecret, OpDescribeSecret, OpListSecrets, OpUpdateSecret, OpDeleteSecretVersions,
		OpUndeleteSecretVersions, OpDestroySecretVersions, OpDestroySecret, OpImportSecret, OpCreateMount,
		OpUpdateMount, OpDeleteMount, OpDescribeMount, OpListMounts,
	}},
	// KMIP administration
	{APIREST, []*Operation{
		OpListObjects, OpRestoreObject, OpRenameObject, OpCreateKMIPClient, OpRenewKMIPClient, OpRevokeKMIPClient,
		OpListKMIPClients, OpGenerateObject, OpDeactivateObject,
	}},
	// Compatibility with AWS tools
	{APIAWS, []*Operation{
		OpListUserTags, OpListRoleTags, OpListPolicyTags, OpListOIDCProviderTags, OpUpdateRoleDescription,
		OpListInstanceProfilesForRole, OpListMFADevices, OpListSigningCertificates, OpListSSHPublicKeys,
		OpListServiceSpecificCredentials,
		OpGetLoginProfile, OpDeleteLoginProfile, OpListVirtualMFADevices,
	}},
	// KMIP objects
	{APIKMIP, []*Operation{
		OpQueryKMIP, OpCreateObject, OpRegisterObject, OpLocateObjects, OpGetObject, OpGetObjectAttributes,
		OpSetObjectAttribute, OpActivateObject, OpRevokeObject, OpRekeyObject, OpDestroyObject,
		OpEncryptWithObject, OpDecryptWithObject,
	}},
	// Vault tokens
	{APIVault, []*Operation{OpLookupToken, OpRenewToken, OpRevokeToken}},
	// Browser sign-in
	{APIConsole, []*Operation{OpBeginSignIn, OpPrepareLogin, OpConfirmLogin}},
	// The caller's own session. These operations have no policy action.
	{APIREST, []*Operation{OpRevokeOwnSession}},
	{APIVault, []*Operation{OpRenewOwnSession, OpUseOwnSession}},
}

// Operations lists the operations on keys, the cluster, identities and secrets.
var Operations = OperationsWithAction(APIREST)

// AWSOperations lists the operations that only the AWS APIs have. They are not in Operations.
var AWSOperations = OperationsWithAction(APIAWS)

// KMIPOperations lists the operations that only KMIP has. They are not in Operations.
var KMIPOperations = OperationsWithAction(APIKMIP)

// AllOperations returns every operation, including those that have no policy action.
func AllOperations() []*Operation { return operationsOf(AnyAPI) }

// OperationsWithAction returns the operations that belong to one of the given APIs and have a policy action.
func OperationsWithAction(apis API) []*Operation {
	return slices.Clip(slices.DeleteFunc(operationsOf(apis), func(o *Operation) bool { return o.Action == "" }))
}

func operationsOf(apis API) (all []*Operation) {
	for _, row := range operationTable {
		if row.api&apis != 0 {
			all = append(all, row.operations...)
		}
	}
	return all
}

// OperationByName returns the entry of Operations with the given name.
func OperationByName(name string) (*Operation, bool) {
	for _, o := range Operations {
		if o.Name == name {
			return o, true
		}
	}
	return nil, false
}
