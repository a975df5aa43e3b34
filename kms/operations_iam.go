package kms

const (
	sourceIAM           = "iam.amazonaws.com"
	sourceRolesAnywhere = "rolesanywhere.amazonaws.com"
)

// iamReadOp declares a read-only operation on the identities, policies or providers of the caller's account.
// iamCreateOp and iamRevokeOp below declare the operations that write. Any change of permissions counts as a
// revocation, because even a newly attached policy can deny access.
func iamReadOp[Request, Answer any](name string) *Operation {
	return op[Request, Answer](Operation{Name: name, Action: "iam:" + name, Source: sourceIAM, Resource: ResourceIdentity})
}

func iamCreateOp[Request, Answer any](name string) *Operation {
	o := iamReadOp[Request, Answer](name)
	o.Mutates, o.Created = true, true
	return o
}

func iamRevokeOp[Request, Answer any](name string) *Operation {
	o := iamReadOp[Request, Answer](name)
	o.Mutates, o.Revokes = true, true
	return o
}

func trustAnchorOp(o *Operation) *Operation {
	o.Action, o.Source = "rolesanywhere:"+o.Name, sourceRolesAnywhere
	return o
}

// The operations on identities. They use the AWS IAM name if IAM has the same operation.
var (
	OpCreateUser = iamCreateOp[CreateUserRequest, UserAnswer]("CreateUser")
	OpGetUser    = iamReadOp[IdentityRequest, UserAnswer]("GetUser")
	OpListUsers  = iamReadOp[ListRequest, ListUsersAnswer]("ListUsers")
	OpDeleteUser = iamRevokeOp[IdentityRequest, Empty]("DeleteUser")
	OpTagUser    = iamRevokeOp[TagIdentityRequest, Empty]("TagUser")
	OpUntagUser  = iamRevokeOp[UntagIdentityRequest, Empty]("UntagUser")

	OpCreateGroup         = iamCreateOp[CreateGroupRequest, GroupAnswer]("CreateGroup")
	OpGetGroup            = iamReadOp[IdentityListRequest, GetGroupAnswer]("GetGroup")
	OpListGroups          = iamReadOp[ListRequest, ListGroupsAnswer]("ListGroups")
	OpDeleteGroup         = iamRevokeOp[IdentityRequest, Empty]("DeleteGroup")
	OpAddUserToGroup      = iamRevokeOp[GroupMemberRequest, Empty]("AddUserToGroup")
	OpRemoveUserFromGroup = iamRevokeOp[GroupMemberRequest, Empty]("RemoveUserFromGroup")
	OpListGroupsForUser   = iamReadOp[IdentityRequest, ListGroupsAnswer]("ListGroupsForUser")

	OpCreateRole             = iamCreateOp[CreateRoleRequest, RoleAnswer]("CreateRole")
	OpGetRole                = iamReadOp[IdentityRequest, RoleAnswer]("GetRole")
	OpListRoles              = iamReadOp[ListRequest, ListRolesAnswer]("ListRoles")
	OpDeleteRole             = iamRevokeOp[IdentityRequest, Empty]("DeleteRole")
	OpUpdateRole             = iamRevokeOp[UpdateRoleRequest, RoleAnswer]("UpdateRole")
	OpUpdateAssumeRolePolicy = iamRevokeOp[UpdateAssumeRolePolicyRequest, RoleAnswer]("UpdateAssumeRolePolicy")
	OpTagRole                = iamRevokeOp[TagIdentityRequest, Empty]("TagRole")
	OpUntagRole              = iamRevokeOp[UntagIdentityRequest, Empty]("UntagRole")
	OpRevokeSessions         = iamRevokeOp[RevokeSessionsRequest, RoleAnswer]("RevokeSessions")

	OpCreateAccessKey      = iamCreateOp[IdentityRequest, AccessKeyAnswer]("CreateAccessKey")
	OpListAccessKeys       = iamReadOp[IdentityRequest, ListAccessKeysAnswer]("ListAccessKeys")
	OpUpdateAccessKey      = iamRevokeOp[UpdateAccessKeyRequest, AccessKeyAnswer]("UpdateAccessKey")
	OpDeleteAccessKey      = iamRevokeOp[DeleteAccessKeyRequest, Empty]("DeleteAccessKey")
	OpGetAccessKeyLastUsed = iamReadOp[AccessKeyRequest, AccessKeyLastUsedAnswer]("GetAccessKeyLastUsed")

	OpCreatePolicy            = iamCreateOp[CreatePolicyRequest, PolicyAnswer]("CreatePolicy")
	OpGetPolicy               = iamReadOp[PolicyRequest, PolicyAnswer]("GetPolicy")
	OpListPolicies            = iamReadOp[ListRequest, ListPoliciesAnswer]("ListPolicies")
	OpDeletePolicy            = iamRevokeOp[PolicyRequest, Empty]("DeletePolicy")
	OpCreatePolicyVersion     = iamRevokeOp[CreatePolicyVersionRequest, PolicyVersionAnswer]("CreatePolicyVersion")
	OpGetPolicyVersion        = iamReadOp[GetPolicyVersionRequest, PolicyVersionAnswer]("GetPolicyVersion")
	OpListPolicyVersions      = iamReadOp[PolicyRequest, ListPolicyVersionsAnswer]("ListPolicyVersions")
	OpSetDefaultPolicyVersion = iamRevokeOp[PolicyVersionRequest, Empty]("SetDefaultPolicyVersion")
	OpDeletePolicyVersion     = iamRevokeOp[PolicyVersionRequest, Empty]("DeletePolicyVersion")

	OpTagPolicy             = iamRevokeOp[TagPolicyRequest, Empty]("TagPolicy")
	OpUntagPolicy           = iamRevokeOp[UntagPolicyRequest, Empty]("UntagPolicy")
	OpListEntitiesForPolicy = iamReadOp[PolicyRequest, ListEntitiesForPolicyAnswer]("ListEntitiesForPolicy")

	OpAttachUserPolicy  = iamRevokeOp[AttachPolicyRequest, Empty]("AttachUserPolicy")
	OpAttachGroupPolicy = iamRevokeOp[AttachPolicyRequest, Empty]("AttachGroupPolicy")
	OpAttachRolePolicy  = iamRevokeOp[AttachPolicyRequest, Empty]("AttachRolePolicy")
	OpDetachUserPolicy  = iamRevokeOp[AttachPolicyRequest, Empty]("DetachUserPolicy")
	OpDetachGroupPolicy = iamRevokeOp[AttachPolicyRequest, Empty]("DetachGroupPolicy")
	OpDetachRolePolicy  = iamRevokeOp[AttachPolicyRequest, Empty]("DetachRolePolicy")

	OpListAttachedUserPolicies  = iamReadOp[IdentityRequest, ListAttachedPoliciesAnswer]("ListAttachedUserPolicies")
	OpListAttachedGroupPolicies = iamReadOp[IdentityRequest, ListAttachedPoliciesAnswer]("ListAttachedGroupPolicies")
	OpListAttachedRolePolicies  = iamReadOp[IdentityRequest, ListAttachedPoliciesAnswer]("ListAttachedRolePolicies")

	OpPutUserPolicy     = iamRevokeOp[PutInlinePolicyRequest, Empty]("PutUserPolicy")
	OpPutGroupPolicy    = iamRevokeOp[PutInlinePolicyRequest, Empty]("PutGroupPolicy")
	OpPutRolePolicy     = iamRevokeOp[PutInlinePolicyRequest, Empty]("PutRolePolicy")
	OpGetUserPolicy     = iamReadOp[GetInlinePolicyRequest, InlinePolicyAnswer]("GetUserPolicy")
	OpGetGroupPolicy    = iamReadOp[GetInlinePolicyRequest, InlinePolicyAnswer]("GetGroupPolicy")
	OpGetRolePolicy     = iamReadOp[GetInlinePolicyRequest, InlinePolicyAnswer]("GetRolePolicy")
	OpDeleteUserPolicy  = iamRevokeOp[DeleteInlinePolicyRequest, Empty]("DeleteUserPolicy")
	OpDeleteGroupPolicy = iamRevokeOp[DeleteInlinePolicyRequest, Empty]("DeleteGroupPolicy")
	OpDeleteRolePolicy  = iamRevokeOp[DeleteInlinePolicyRequest, Empty]("DeleteRolePolicy")
	OpListUserPolicies  = iamReadOp[IdentityRequest, ListInlinePoliciesAnswer]("ListUserPolicies")
	OpListGroupPolicies = iamReadOp[IdentityRequest, ListInlinePoliciesAnswer]("ListGroupPolicies")
	OpListRolePolicies  = iamReadOp[IdentityRequest, ListInlinePoliciesAnswer]("ListRolePolicies")

	OpPutUserPermissionsBoundary    = iamRevokeOp[PutBoundaryRequest, Empty]("PutUserPermissionsBoundary")
	OpPutRolePermissionsBoundary    = iamRevokeOp[PutBoundaryRequest, Empty]("PutRolePermissionsBoundary")
	OpDeleteUserPermissionsBoundary = iamRevokeOp[IdentityRequest, Empty]("DeleteUserPermissionsBoundary")
	OpDeleteRolePermissionsBoundary = iamRevokeOp[IdentityRequest, Empty]("DeleteRolePermissionsBoundary")

	OpCreateOIDCProvider = iamCreateOp[CreateOIDCProviderRequest, OIDCProviderAnswer](
		"CreateOpenIDConnectProvider")
	OpGetOIDCProvider    = iamReadOp[ProviderRequest, OIDCProviderAnswer]("GetOpenIDConnectProvider")
	OpListOIDCProviders  = iamReadOp[Empty, ListOIDCProvidersAnswer]("ListOpenIDConnectProviders")
	OpUpdateOIDCProvider = iamRevokeOp[UpdateOIDCProviderRequest, OIDCProviderAnswer](
		"UpdateOpenIDConnectProvider")
	OpDeleteOIDCProvider             = iamRevokeOp[ProviderRequest, Empty]("DeleteOpenIDConnectProvider")
	OpAddClientIDToOIDCProvider      = iamRevokeOp[ClientIDRequest, Empty]("AddClientIDToOpenIDConnectProvider")
	OpRemoveClientIDFromOIDCProvider = iamRevokeOp[ClientIDRequest, Empty]("RemoveClientIDFromOpenIDConnectProvider")
	OpUpdateOIDCThumbprint           = iamRevokeOp[UpdateThumbprintRequest, Empty](
		"UpdateOpenIDConnectProviderThumbprint")
	OpTagOIDCProvider   = iamRevokeOp[TagProviderRequest, Empty]("TagOpenIDConnectProvider")
	OpUntagOIDCProvider = iamRevokeOp[UntagProviderRequest, Empty]("UntagOpenIDConnectProvider")

	OpCreateTrustAnchor = trustAnchorOp(iamCreateOp[CreateTrustAnchorRequest, TrustAnchorAnswer]("CreateTrustAnchor"))
	OpGetTrustAnchor    = trustAnchorOp(iamReadOp[ProviderRequest, TrustAnchorAnswer]("GetTrustAnchor"))
	OpListTrustAnchors  = trustAnchorOp(iamReadOp[Empty, ListTrustAnchorsAnswer]("ListTrustAnchors"))
	OpUpdateTrustAnchor = trustAnchorOp(iamRevokeOp[UpdateTrustAnchorRequest, TrustAnchorAnswer]("UpdateTrustAnchor"))
	OpDeleteTrustAnchor = trustAnchorOp(iamRevokeOp[ProviderRequest, Empty]("DeleteTrustAnchor"))

	OpCreateAccountAlias = iamCreateOp[AccountAliasRequest, Empty]("CreateAccountAlias")
	OpListAccountAliases = iamReadOp[Empty, ListAccountAliasesAnswer]("ListAccountAliases")
	OpDeleteAccountAlias = mutating(iamReadOp[DeleteAccountAliasRequest, Empty]("DeleteAccountAlias"))

	OpSimulatePrincipalPolicy = iamReadOp[SimulateRequest, SimulateAnswer]("SimulatePrincipalPolicy")
	OpWhoCan                  = readOp[WhoCanRequest, WhoCanAnswer]("WhoCan")
	OpWhoCanAccess            = iamReadOp[WhoCanAccessRequest, WhoCanAnswer]("WhoCanAccess")
	OpListAccess              = iamReadOp[ListAccessRequest, ListAccessAnswer]("ListAccess")
)

// PolicyOperations holds the operations on the policies of one type of identity. Groups have no permissions boundary,
// so their PutBoundary and DeleteBoundary are nil.
type PolicyOperations struct {
	Attach, Detach, ListAttached, Put, Get, Delete, List, PutBoundary, DeleteBoundary *Operation
}

// The policy operations for users, groups and roles.
var (
	UserPolicyOperations = PolicyOperations{OpAttachUserPolicy, OpDetachUserPolicy, OpListAttachedUserPolicies, OpPutUserPolicy, OpGetUserPolicy,
		OpDeleteUserPolicy, OpListUserPolicies, OpPutUserPermissionsBoundary, OpDeleteUserPermissionsBoundary}
	GroupPolicyOperations = PolicyOperations{OpAttachGroupPolicy, OpDetachGroupPolicy, OpListAttachedGroupPolicies, OpPutGroupPolicy, OpGetGroupPolicy,
		OpDeleteGroupPolicy, OpListGroupPolicies, nil, nil}
	RolePolicyOperations = PolicyOperations{OpAttachRolePolicy, OpDetachRolePolicy, OpListAttachedRolePolicies, OpPutRolePolicy, OpGetRolePolicy,
		OpDeleteRolePolicy, OpListRolePolicies, OpPutRolePermissionsBoundary, OpDeleteRolePermissionsBoundary}
)

// The operations on sessions. They store nothing, because a session's token carries all of its state.
var (
	OpAssumeRole = op[AssumeRoleRequest, SessionAnswer](Operation{
		Name: "AssumeRole", Action: "sts:AssumeRole", Source: sourceSTS, Resource: ResourceRole})
	OpAssumeRoleWithWebIdentity = op[AssumeRoleWithWebIdentityRequest, SessionAnswer](Operation{
		Name: "AssumeRoleWithWebIdentity", Action: "sts:AssumeRoleWithWebIdentity", Source: sourceSTS, Resource: ResourceRole, Open: true})
	OpGetSessionToken = op[GetSessionTokenRequest, SessionTokenAnswer](Operation{
		Name: "GetSessionToken", Action: "sts:GetSessionToken", Source: sourceSTS, Resource: ResourceNone})
)
