package wire

import (
	"slices"

	"github.com/lockstep-kms/lockstep/kms"
)

// identityRoutes returns the routes for identities, access keys, policies, providers and sessions.
func identityRoutes() []Route {
	return slices.Concat(sessionRoutes(), accountAliasRoutes(), userRoutes(), groupRoutes(), roleRoutes(), policyRoutes(), providerRoutes())
}

func sessionRoutes() []Route {
	return []Route{
		opRoute(kms.OpAssumeRole, "POST", "/v1/assume-role", "Answers the credentials of a session of a role."),
		opRoute(kms.OpAssumeRoleWithWebIdentity, "POST", "/v1/assume-role-with-web-identity", "Answers the "+
			"credentials of a session of a role for an OpenID Connect token, which is the caller's identity.",
			"Returns the credentials of a session of a role for an OpenID Connect token. The client's own identity is not sent."),
		opRoute(kms.OpGetSessionToken, "POST", "/v1/get-session-token", "Answers the credentials of a session of the "+
			"calling user or root itself; it ends with the access key that asked for it.",
			"Returns the credentials of a session of the client's own user or root."),
	}
}

func accountAliasRoutes() []Route {
	return []Route{
		opRoute(kms.OpCreateAccountAlias, "POST", "/v1/account-aliases",
			"Gives the caller's account an alias, in place of the one that it has.",
			"Gives the account an alias, in place of the one that it has."),
		opRoute(kms.OpListAccountAliases, "GET", "/v1/account-aliases",
			"Answers the alias of the caller's account, if it has one.",
			"Returns the alias of the account, if it has one."),
		opRoute(kms.OpDeleteAccountAlias, "DELETE", "/v1/account-aliases/{name}",
			"Takes the alias off the caller's account.", "Takes the alias off the account."),
	}
}

func userRoutes() []Route {
	return []Route{
		opRoute(kms.OpCreateUser, "POST", "/v1/users", "Creates a user; it may do nothing until a policy allows it.",
			"Creates a user."),
		opRoute(kms.OpListUsers, "GET", "/v1/users", "Lists the users of the account.", "Returns one page of users."),
		opRoute(kms.OpGetUser, "GET", "/v1/users/{name}", "Describes a user."),
		opRoute(kms.OpDeleteUser, "DELETE", "/v1/users/{name}",
			"Deletes a user that has no access keys, policies or groups any more.",
			"Deletes a user that has no access keys, policies or groups."),
		opRoute(kms.OpTagUser, "POST", "/v1/users/{name}/tag-user", "Sets tags of a user."),
		opRoute(kms.OpUntagUser, "POST", "/v1/users/{name}/untag-user", "Takes tags off a user."),
		opRoute(kms.OpListGroupsForUser, "GET", "/v1/users/{name}/list-groups-for-user",
			"Lists the groups that a user is in."),

		opRoute(kms.OpCreateAccessKey, "POST", "/v1/users/{name}/create-access-key",
			"Creates an access key of a user; its secret is answered this once.",
			"Creates an access key of a user, or of the root: kms.RootName."),
		opRoute(kms.OpListAccessKeys, "GET", "/v1/users/{name}/list-access-keys", "Lists the access keys of a user."),
		opRoute(kms.OpUpdateAccessKey, "POST", "/v1/users/{name}/update-access-key",
			"Makes an access key active or inactive."),
		opRoute(kms.OpDeleteAccessKey, "POST", "/v1/users/{name}/delete-access-key", "Deletes an access key."),
		opRoute(kms.OpGetAccessKeyLastUsed, "GET", "/v1/access-keys/{id}/get-access-key-last-used",
			"Says when an access key was last used."),

		opRoute(kms.OpAttachUserPolicy, "POST", "/v1/users/{name}/attach-user-policy",
			"Attaches a managed policy to a user."),
		opRoute(kms.OpDetachUserPolicy, "POST", "/v1/users/{name}/detach-user-policy",
			"Detaches a managed policy from a user."),
		opRoute(kms.OpListAttachedUserPolicies, "GET", "/v1/users/{name}/list-attached-user-policies",
			"Lists the managed policies that a user has attached."),
		opRoute(kms.OpPutUserPolicy, "POST", "/v1/users/{name}/put-user-policy", "Writes an inline policy of a user."),
		opRoute(kms.OpGetUserPolicy, "GET", "/v1/users/{name}/get-user-policy", "Answers an inline policy of a user."),
		opRoute(kms.OpListUserPolicies, "GET", "/v1/users/{name}/list-user-policies",
			"Lists the names of a user's inline policies."),
		opRoute(kms.OpDeleteUserPolicy, "POST", "/v1/users/{name}/delete-user-policy",
			"Deletes an inline policy of a user."),
		opRoute(kms.OpPutUserPermissionsBoundary, "POST", "/v1/users/{name}/put-user-permissions-boundary",
			"Bounds what a user may do by a managed policy."),
		opRoute(kms.OpDeleteUserPermissionsBoundary, "POST", "/v1/users/{name}/delete-user-permissions-boundary",
			"Takes the permissions boundary off a user."),
	}
}

func groupRoutes() []Route {
	return []Route{
		opRoute(kms.OpCreateGroup, "POST", "/v1/groups", "Creates a group of users.", "Creates a group."),
		opRoute(kms.OpListGroups, "GET", "/v1/groups", "Lists the groups of the account.",
			"Returns one page of groups."),
		opRoute(kms.OpGetGroup, "GET", "/v1/groups/{name}", "Describes a group and lists its users.",
			"Describes a group with one page of its users."),
		opRoute(kms.OpDeleteGroup, "DELETE", "/v1/groups/{name}",
			"Deletes a group that has no users and policies any more.",
			"Deletes a group that has no users and policies."),
		opRoute(kms.OpAddUserToGroup, "POST", "/v1/groups/{name}/add-user-to-group", "Puts a user into a group."),
		opRoute(kms.OpRemoveUserFromGroup, "POST", "/v1/groups/{name}/remove-user-from-group",
			"Takes a user out of a group."),

		opRoute(kms.OpAttachGroupPolicy, "POST", "/v1/groups/{name}/attach-group-policy",
			"Attaches a managed policy to a group."),
		opRoute(kms.OpDetachGroupPolicy, "POST", "/v1/groups/{name}/detach-group-policy",
			"Detaches a managed policy from a group."),
		opRoute(kms.OpListAttachedGroupPolicies, "GET", "/v1/groups/{name}/list-attached-group-policies",
			"Lists the managed policies that a group has attached."),
		opRoute(kms.OpPutGroupPolicy, "POST", "/v1/groups/{name}/put-group-policy",
			"Writes an inline policy of a group."),
		opRoute(kms.OpGetGroupPolicy, "GET", "/v1/groups/{name}/get-group-policy",
			"Answers an inline policy of a group."),
		opRoute(kms.OpListGroupPolicies, "GET", "/v1/groups/{name}/list-group-policies",
			"Lists the names of a group's inline policies."),
		opRoute(kms.OpDeleteGroupPolicy, "POST", "/v1/groups/{name}/delete-group-policy",
			"Deletes an inline policy of a group."),
	}
}

func roleRoutes() []Route {
	return []Route{
		opRoute(kms.OpCreateRole, "POST", "/v1/roles", "Creates a role; its trust policy says who may assume it.",
			"Creates a role."),
		opRoute(kms.OpListRoles, "GET", "/v1/roles", "Lists the roles of the account.", "Returns one page of roles."),
		opRoute(kms.OpGetRole, "GET", "/v1/roles/{name}", "Describes a role with its trust policy.",
			"Describes a role."),
		opRoute(kms.OpUpdateRole, "PUT", "/v1/roles/{name}",
			"Changes a role's description or how long its sessions last at most."),
		opRoute(kms.OpDeleteRole, "DELETE", "/v1/roles/{name}", "Deletes a role that has no policies any more.",
			"Deletes a role that has no policies."),
		opRoute(kms.OpUpdateAssumeRolePolicy, "POST", "/v1/roles/{name}/update-assume-role-policy",
			"Replaces a role's trust policy."),
		opRoute(kms.OpTagRole, "POST", "/v1/roles/{name}/tag-role", "Sets tags of a role."),
		opRoute(kms.OpUntagRole, "POST", "/v1/roles/{name}/untag-role", "Takes tags off a role."),
		opRoute(kms.OpRevokeSessions, "POST", "/v1/roles/{name}/revoke-sessions",
			"Revokes the sessions of a role that were issued before a time, or all there are.",
			"Revokes the sessions of a role that were issued before a time."),

		opRoute(kms.OpAttachRolePolicy, "POST", "/v1/roles/{name}/attach-role-policy",
			"Attaches a managed policy to a role."),
		opRoute(kms.OpDetachRolePolicy, "POST", "/v1/roles/{name}/detach-role-policy",
			"Detaches a managed policy from a role."),
		opRoute(kms.OpListAttachedRolePolicies, "GET", "/v1/roles/{name}/list-attached-role-policies",
			"Lists the managed policies that a role has attached."),
		opRoute(kms.OpPutRolePolicy, "POST", "/v1/roles/{name}/put-role-policy", "Writes an inline policy of a role."),
		opRoute(kms.OpGetRolePolicy, "GET", "/v1/roles/{name}/get-role-policy", "Answers an inline policy of a role."),
		opRoute(kms.OpListRolePolicies, "GET", "/v1/roles/{name}/list-role-policies",
			"Lists the names of a role's inline policies."),
		opRoute(kms.OpDeleteRolePolicy, "POST", "/v1/roles/{name}/delete-role-policy",
			"Deletes an inline policy of a role."),
		opRoute(kms.OpPutRolePermissionsBoundary, "POST", "/v1/roles/{name}/put-role-permissions-boundary",
			"Bounds what a role may do by a managed policy."),
		opRoute(kms.OpDeleteRolePermissionsBoundary, "POST", "/v1/roles/{name}/delete-role-permissions-boundary",
			"Takes the permissions boundary off a role."),
	}
}

// policyRoutes returns the routes for managed policies and for policy simulation.
func policyRoutes() []Route {
	return []Route{
		opRoute(kms.OpCreatePolicy, "POST", "/v1/policies", "Creates a managed policy."),
		opRoute(kms.OpListPolicies, "GET", "/v1/policies", "Lists the managed policies of the account.",
			"Returns one page of managed policies."),
		opRoute(kms.OpGetPolicy, "GET", "/v1/policies/{policy}", "Describes a managed policy."),
		opRoute(kms.OpDeletePolicy, "DELETE", "/v1/policies/{policy}",
			"Deletes a managed policy that is attached nowhere, with all of its versions.",
			"Deletes a managed policy that is attached nowhere."),
		opRoute(kms.OpCreatePolicyVersion, "POST", "/v1/policies/{policy}/create-policy-version",
			"Gives a managed policy another document."),
		opRoute(kms.OpGetPolicyVersion, "GET", "/v1/policies/{policy}/get-policy-version",
			"Answers the document of a version of a managed policy."),
		opRoute(kms.OpListPolicyVersions, "GET", "/v1/policies/{policy}/list-policy-versions",
			"Lists the versions of a managed policy."),
		opRoute(kms.OpSetDefaultPolicyVersion, "POST", "/v1/policies/{policy}/set-default-policy-version",
			"Sets the default version of a managed policy."),
		opRoute(kms.OpDeletePolicyVersion, "POST", "/v1/policies/{policy}/delete-policy-version",
			"Deletes a version of a managed policy that is not the default one.",
			"Deletes a version that is not the default one."),
		opRoute(kms.OpTagPolicy, "POST", "/v1/policies/{policy}/tag-policy", "Sets tags of a managed policy."),
		opRoute(kms.OpUntagPolicy, "POST", "/v1/policies/{policy}/untag-policy", "Takes tags off a managed policy."),
		opRoute(kms.OpListEntitiesForPolicy, "GET", "/v1/policies/{policy}/list-entities-for-policy",
			"Lists the users, groups and roles that a managed policy is attached to or bounds.",
			"Lists the users, groups and roles that have a managed policy."),

		opRoute(kms.OpSimulatePrincipalPolicy, "POST", "/v1/policy/simulate",
			"Says whether a principal may do something, and which policy decides that.",
			"Says whether a principal may do something, and why."),
		opRoute(kms.OpWhoCan, "POST", "/v1/keys/{key}/who-can",
			"Lists the principals that may do something with a key, and what allows it.",
			"Returns one page of who may do something with a key."),
	}
}

func providerRoutes() []Route {
	return []Route{
		opRoute(kms.OpCreateOIDCProvider, "POST", "/v1/oidc-providers",
			"Makes the account trust the tokens of an OpenID Connect issuer.",
			"Makes the account trust an OpenID Connect issuer."),
		opRoute(kms.OpListOIDCProviders, "GET", "/v1/oidc-providers",
			"Lists the OpenID Connect providers of the account.", "Lists the OpenID Connect providers."),
		opRoute(kms.OpGetOIDCProvider, "GET", "/v1/oidc-providers/{provider}", "Describes an OpenID Connect provider."),
		opRoute(kms.OpUpdateOIDCProvider, "PUT", "/v1/oidc-providers/{provider}",
			"Replaces the keys that are kept of an issuer, or the CA of its TLS certificate."),
		opRoute(kms.OpDeleteOIDCProvider, "DELETE", "/v1/oidc-providers/{provider}",
			"Deletes an OpenID Connect provider."),
		opRoute(kms.OpAddClientIDToOIDCProvider, "POST",
			"/v1/oidc-providers/{provider}/add-client-id-to-open-id-connect-provider",
			"Accepts another audience in the tokens of an OpenID Connect provider.", "Accepts another audience."),
		opRoute(kms.OpRemoveClientIDFromOIDCProvider, "POST",
			"/v1/oidc-providers/{provider}/remove-client-id-from-open-id-connect-provider",
			"Accepts an audience in the tokens of an OpenID Connect provider no more.", "Accepts an audience no more."),
		opRoute(kms.OpUpdateOIDCThumbprint, "POST",
			"/v1/oidc-providers/{provider}/update-open-id-connect-provider-thumbprint",
			"Replaces the stored thumbprints of an OpenID Connect provider. They do not affect trust.",
			"Replaces the thumbprints that are kept of an OpenID Connect provider."),
		opRoute(kms.OpTagOIDCProvider, "POST", "/v1/oidc-providers/{provider}/tag-open-id-connect-provider",
			"Sets tags of an OpenID Connect provider."),
		opRoute(kms.OpUntagOIDCProvider, "POST", "/v1/oidc-providers/{provider}/untag-open-id-connect-provider",
			"Takes tags off an OpenID Connect provider."),

		opRoute(kms.OpCreateTrustAnchor, "POST", "/v1/trust-anchors",
			"Makes the account trust the client certificates of a certificate authority.",
			"Makes the account trust a certificate authority for client certificates."),
		opRoute(kms.OpListTrustAnchors, "GET", "/v1/trust-anchors", "Lists the trust anchors of the account.",
			"Lists the trust anchors."),
		opRoute(kms.OpGetTrustAnchor, "GET", "/v1/trust-anchors/{provider}", "Describes a trust anchor."),
		opRoute(kms.OpUpdateTrustAnchor, "PUT", "/v1/trust-anchors/{provider}",
			"Replaces the authorities of a trust anchor, or its mappings."),
		opRoute(kms.OpDeleteTrustAnchor, "DELETE", "/v1/trust-anchors/{provider}", "Deletes a trust anchor."),
	}
}
