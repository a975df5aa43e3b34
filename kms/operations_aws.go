package kms

// These operations exist only in the doors for AWS clients. Some return part of another operation's response. Others
// concern features that Lockstep lacks, such as MFA devices. They exist because AWS tools call them, for example before
// deleting a user. Like any other operation, each has its own policy action and is audited.
var (
	OpListUserTags          = iamReadOp[IdentityRequest, UserAnswer]("ListUserTags")
	OpListRoleTags          = iamReadOp[IdentityRequest, RoleAnswer]("ListRoleTags")
	OpListPolicyTags        = iamReadOp[PolicyRequest, PolicyAnswer]("ListPolicyTags")
	OpListOIDCProviderTags  = iamReadOp[ProviderRequest, OIDCProviderAnswer]("ListOpenIDConnectProviderTags")
	OpUpdateRoleDescription = iamRevokeOp[UpdateRoleRequest, RoleAnswer]("UpdateRoleDescription")

	OpListInstanceProfilesForRole    = iamReadOp[IdentityRequest, Empty]("ListInstanceProfilesForRole")
	OpListMFADevices                 = iamReadOp[IdentityRequest, Empty]("ListMFADevices")
	OpListSigningCertificates        = iamReadOp[IdentityRequest, Empty]("ListSigningCertificates")
	OpListSSHPublicKeys              = iamReadOp[IdentityRequest, Empty]("ListSSHPublicKeys")
	OpListServiceSpecificCredentials = iamReadOp[IdentityRequest, Empty]("ListServiceSpecificCredentials")
	OpGetLoginProfile                = iamReadOp[IdentityRequest, Empty]("GetLoginProfile")
	OpDeleteLoginProfile             = mutating(iamReadOp[IdentityRequest, Empty]("DeleteLoginProfile"))
	OpListVirtualMFADevices          = iamReadOp[Empty, Empty]("ListVirtualMFADevices")
)

// mutating marks o as an operation that requests a change but takes no permissions away.
func mutating(o *Operation) *Operation {
	o.Mutates = true
	return o
}
