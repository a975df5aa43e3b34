package wire

import (
	"reflect"
	"slices"

	"github.com/lockstep-kms/lockstep/kms"
)

// identityRoutes returns the routes for identities, access keys, policies, providers and sessions.
func identityRoutes() []Route {
	return slices.Concat(sessionRoutes(), accountAliasRoutes(), userRoutes(), groupRoutes(), roleRoutes(), policyRoutes(), providerRoutes())
}

func sessionRoutes() []Route {
	return []Route{
		opRoute(kms.OpAssumeRole, "POST", "/v1/assume-role", "Returns temporary credentials for a session of a role."),
		opRoute(kms.OpAssumeRoleWithWebIdentity, "POST", "/v1/assume-role-with-web-identity",
			"Exchanges an OpenID Connect token for temporary credentials of a role.",
			"Exchanges an OpenID Connect token for a session. The client's credentials are not sent."),
		redeemLoginRoute(),
		opRoute(kms.OpDescribeAccess, "POST", "/v1/describe-access",
			"Describes an identity, its credentials, and the credentials that it created for others."),
		opRoute(kms.OpSuspendAccess, "POST", "/v1/suspend-access",
			"Suspends an identity and revokes every session and token derived from it."),
		opRoute(kms.OpResumeAccess, "POST", "/v1/resume-access",
			"Resumes a suspended identity. Its earlier sessions and tokens remain revoked."),
		opRoute(kms.OpListSuspensions, "GET", "/v1/suspensions", "Lists the suspended identities of the account."),
		opRoute(kms.OpRevokeOwnSession, "POST", "/v1/revoke-own-session",
			"Ends the session that makes the request. It needs no permission."),
		opRoute(kms.OpGetSessionToken, "POST", "/v1/get-session-token",
			"Returns temporary credentials for the calling user or root. They are valid only as long as the access "+
				"key that requested them.", "Returns temporary credentials for the calling user or root."),
	}
}

func accountAliasRoutes() []Route {
	return []Route{
		opRoute(kms.OpCreateAccountAlias, "POST", "/v1/account-aliases",
			"Sets the alias of the caller's account, replacing any existing alias."),
		opRoute(kms.OpListAccountAliases, "GET", "/v1/account-aliases",
			"Returns the alias of the caller's account, if it has one."),
		opRoute(kms.OpDeleteAccountAlias, "DELETE", "/v1/account-aliases/{name}",
			"Removes the alias of the caller's account."),
	}
}

func userRoutes() []Route {
	return []Route{
		opRoute(kms.OpCreateUser, "POST", "/v1/users",
			"Creates a user. The user has no permissions until a policy grants them."),
		opRoute(kms.OpListUsers, "GET", "/v1/users", "Lists the users of the account.", "Returns one page of users."),
		opRoute(kms.OpGetUser, "GET", "/v1/users/{name}", "Describes a user."),
		opRoute(kms.OpDeleteUser, "DELETE", "/v1/users/{name}",
			"Deletes a user that has no access keys, policies or groups."),
		opRoute(kms.OpTagUser, "POST", "/v1/users/{name}/tag-user", "Adds or replaces tags of a user."),
		opRoute(kms.OpUntagUser, "POST", "/v1/users/{name}/untag-user", "Removes tags from a user."),
		opRoute(kms.OpListGroupsForUser, "GET", "/v1/users/{name}/list-groups-for-user",
			"Lists the groups that a user is in."),

		opRoute(kms.OpCreateAccessKey, "POST", "/v1/users/{name}/create-access-key",
			"Creates an access key for a user. The secret is returned only once.",
			"Creates an access key for a user, or for the root user if the name is kms.RootName."),
		opRoute(kms.OpListAccessKeys, "GET", "/v1/users/{name}/list-access-keys", "Lists the access keys of a user."),
		opRoute(kms.OpUpdateAccessKey, "POST", "/v1/users/{name}/update-access-key",
			"Makes an access key active or inactive."),
		opRoute(kms.OpDeleteAccessKey, "POST", "/v1/users/{name}/delete-access-key", "Deletes an access key."),
		opRoute(kms.OpGetAccessKeyLastUsed, "GET", "/v1/access-keys/{id}/get-access-key-last-used",
			"Reports when an access key was last used."),

		opRoute(kms.OpAttachUserPolicy, "POST", "/v1/users/{name}/attach-user-policy",
			"Attaches a managed policy to a user."),
		opRoute(kms.OpDetachUserPolicy, "POST", "/v1/users/{name}/detach-user-policy",
			"Detaches a managed policy from a user."),
		opRoute(kms.OpListAttachedUserPolicies, "GET", "/v1/users/{name}/list-attached-user-policies",
			"Lists the managed policies that are attached to a user."),
		opRoute(kms.OpPutUserPolicy, "POST", "/v1/users/{name}/put-user-policy",
			"Creates or replaces an inline policy of a user."),
		opRoute(kms.OpGetUserPolicy, "GET", "/v1/users/{name}/get-user-policy", "Returns an inline policy of a user."),
		opRoute(kms.OpListUserPolicies, "GET", "/v1/users/{name}/list-user-policies",
			"Lists the names of a user's inline policies."),
		opRoute(kms.OpDeleteUserPolicy, "POST", "/v1/users/{name}/delete-user-policy",
			"Deletes an inline policy of a user."),
		opRoute(kms.OpPutUserPermissionsBoundary, "POST", "/v1/users/{name}/put-user-permissions-boundary",
			"Sets a managed policy as the permissions boundary of a user."),
		opRoute(kms.OpDeleteUserPermissionsBoundary, "POST", "/v1/users/{name}/delete-user-permissions-boundary",
			"Removes the permissions boundary of a user."),
	}
}

func groupRoutes() []Route {
	return []Route{
		opRoute(kms.OpCreateGroup, "POST", "/v1/groups", "Creates a group of users.", "Creates a group."),
		opRoute(kms.OpListGroups, "GET", "/v1/groups", "Lists the groups of the account.",
			"Returns one page of groups."),
		opRoute(kms.OpGetGroup, "GET", "/v1/groups/{name}", "Describes a group and lists its users.",
			"Describes a group with one page of its users."),
		opRoute(kms.OpDeleteGroup, "DELETE", "/v1/groups/{name}", "Deletes a group that has no users or policies."),
		opRoute(kms.OpAddUserToGroup, "POST", "/v1/groups/{name}/add-user-to-group", "Adds a user to a group."),
		opRoute(kms.OpRemoveUserFromGroup, "POST", "/v1/groups/{name}/remove-user-from-group",
			"Removes a user from a group."),

		opRoute(kms.OpAttachGroupPolicy, "POST", "/v1/groups/{name}/attach-group-policy",
			"Attaches a managed policy to a group."),
		opRoute(kms.OpDetachGroupPolicy, "POST", "/v1/groups/{name}/detach-group-policy",
			"Detaches a managed policy from a group."),
		opRoute(kms.OpListAttachedGroupPolicies, "GET", "/v1/groups/{name}/list-attached-group-policies",
			"Lists the managed policies that are attached to a group."),
		opRoute(kms.OpPutGroupPolicy, "POST", "/v1/groups/{name}/put-group-policy",
			"Creates or replaces an inline policy of a group."),
		opRoute(kms.OpGetGroupPolicy, "GET", "/v1/groups/{name}/get-group-policy",
			"Returns an inline policy of a group."),
		opRoute(kms.OpListGroupPolicies, "GET", "/v1/groups/{name}/list-group-policies",
			"Lists the names of a group's inline policies."),
		opRoute(kms.OpDeleteGroupPolicy, "POST", "/v1/groups/{name}/delete-group-policy",
			"Deletes an inline policy of a group."),
	}
}

func roleRoutes() []Route {
	return []Route{
		opRoute(kms.OpCreateRole, "POST", "/v1/roles", "Creates a role. Its trust policy defines who may assume it.",
			"Creates a role."),
		opRoute(kms.OpListRoles, "GET", "/v1/roles", "Lists the roles of the account.", "Returns one page of roles."),
		opRoute(kms.OpGetRole, "GET", "/v1/roles/{name}", "Describes a role with its trust policy.",
			"Describes a role."),
		opRoute(kms.OpUpdateRole, "PUT", "/v1/roles/{name}",
			"Changes a role's description, its maximum session duration or its settings for logins."),
		opRoute(kms.OpDeleteRole, "DELETE", "/v1/roles/{name}", "Deletes a role that has no policies."),
		opRoute(kms.OpUpdateAssumeRolePolicy, "POST", "/v1/roles/{name}/update-assume-role-policy",
			"Replaces a role's trust policy."),
		opRoute(kms.OpTagRole, "POST", "/v1/roles/{name}/tag-role", "Adds or replaces tags of a role."),
		opRoute(kms.OpUntagRole, "POST", "/v1/roles/{name}/untag-role", "Removes tags from a role."),
		opRoute(kms.OpRevokeSessions, "POST", "/v1/roles/{name}/revoke-sessions",
			"Revokes all sessions of a role, or those issued before a given time."),
		opRoute(kms.OpCreateSecretID, "POST", "/v1/roles/{name}/secret-ids", "Issues a secret ID for AppRole logins."),
		opRoute(kms.OpImportSecretID, "POST", "/v1/roles/{name}/import-secret-id",
			"Registers an existing secret ID."),
		opRoute(kms.OpListSecretIDs, "GET", "/v1/roles/{name}/secret-ids", "Lists a role's secret IDs by accessor."),
		opRoute(kms.OpDeleteSecretID, "POST", "/v1/roles/{name}/delete-secret-id", "Deletes a secret ID."),

		opRoute(kms.OpAttachRolePolicy, "POST", "/v1/roles/{name}/attach-role-policy",
			"Attaches a managed policy to a role."),
		opRoute(kms.OpDetachRolePolicy, "POST", "/v1/roles/{name}/detach-role-policy",
			"Detaches a managed policy from a role."),
		opRoute(kms.OpListAttachedRolePolicies, "GET", "/v1/roles/{name}/list-attached-role-policies",
			"Lists the managed policies that are attached to a role."),
		opRoute(kms.OpPutRolePolicy, "POST", "/v1/roles/{name}/put-role-policy",
			"Creates or replaces an inline policy of a role."),
		opRoute(kms.OpGetRolePolicy, "GET", "/v1/roles/{name}/get-role-policy", "Returns an inline policy of a role."),
		opRoute(kms.OpListRolePolicies, "GET", "/v1/roles/{name}/list-role-policies",
			"Lists the names of a role's inline policies."),
		opRoute(kms.OpDeleteRolePolicy, "POST", "/v1/roles/{name}/delete-role-policy",
			"Deletes an inline policy of a role."),
		opRoute(kms.OpPutRolePermissionsBoundary, "POST", "/v1/roles/{name}/put-role-permissions-boundary",
			"Sets a managed policy as the permissions boundary of a role."),
		opRoute(kms.OpDeleteRolePermissionsBoundary, "POST", "/v1/roles/{name}/delete-role-permissions-boundary",
			"Removes the permissions boundary of a role."),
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
			"Deletes a managed policy and all its versions. The policy must not be attached."),
		opRoute(kms.OpCreatePolicyVersion, "POST", "/v1/policies/{policy}/create-policy-version",
			"Adds a version with a new document to a managed policy."),
		opRoute(kms.OpGetPolicyVersion, "GET", "/v1/policies/{policy}/get-policy-version",
			"Returns the document of a version of a managed policy."),
		opRoute(kms.OpListPolicyVersions, "GET", "/v1/policies/{policy}/list-policy-versions",
			"Lists the versions of a managed policy."),
		opRoute(kms.OpSetDefaultPolicyVersion, "POST", "/v1/policies/{policy}/set-default-policy-version",
			"Sets the default version of a managed policy."),
		opRoute(kms.OpDeletePolicyVersion, "POST", "/v1/policies/{policy}/delete-policy-version",
			"Deletes a version of a managed policy, other than the default version."),
		opRoute(kms.OpTagPolicy, "POST", "/v1/policies/{policy}/tag-policy",
			"Adds or replaces tags of a managed policy."),
		opRoute(kms.OpUntagPolicy, "POST", "/v1/policies/{policy}/untag-policy", "Removes tags from a managed policy."),
		opRoute(kms.OpListEntitiesForPolicy, "GET", "/v1/policies/{policy}/list-entities-for-policy",
			"Lists the identities that have a managed policy attached or as their boundary."),

		opRoute(kms.OpSimulatePrincipalPolicy, "POST", "/v1/policy/simulate",
			"Reports whether a principal may perform an action, and which policy decides."),
		opRoute(kms.OpWhoCan, "POST", "/v1/keys/{key}/who-can",
			"Lists the principals that may perform an action on a key, each with the reason.",
			"Returns one page of the principals that may perform an action on a key."),
		opRoute(kms.OpWhoCanAccess, "POST", "/v1/policy/who-can",
			"Lists the principals that may perform an action on a secret, a folder or a KMIP scope.",
			"Returns one page of the principals that may use a secret, a folder or a KMIP scope."),
		opRoute(kms.OpListAccess, "POST", "/v1/policy/list-access",
			"Lists the keys, secrets, KMIP scopes and roles that an identity may use.",
			"Returns one page of the keys, secrets, KMIP scopes and roles that an identity may use."),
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
			"Replaces an issuer's stored keys, the CA that is trusted for it, or the console's secret and scopes."),
		opRoute(kms.OpDeleteOIDCProvider, "DELETE", "/v1/oidc-providers/{provider}",
			"Deletes an OpenID Connect provider."),
		opRoute(kms.OpAddClientIDToOIDCProvider, "POST",
			"/v1/oidc-providers/{provider}/add-client-id-to-open-id-connect-provider",
			"Adds an accepted audience to an OpenID Connect provider."),
		opRoute(kms.OpRemoveClientIDFromOIDCProvider, "POST",
			"/v1/oidc-providers/{provider}/remove-client-id-from-open-id-connect-provider",
			"Removes an accepted audience from an OpenID Connect provider."),
		opRoute(kms.OpUpdateOIDCThumbprint, "POST",
			"/v1/oidc-providers/{provider}/update-open-id-connect-provider-thumbprint",
			"Replaces the stored thumbprints of an OpenID Connect provider. They do not affect trust.",
			"Replaces the stored thumbprints of an OpenID Connect provider."),
		opRoute(kms.OpTagOIDCProvider, "POST", "/v1/oidc-providers/{provider}/tag-open-id-connect-provider",
			"Adds or replaces tags of an OpenID Connect provider."),
		opRoute(kms.OpUntagOIDCProvider, "POST", "/v1/oidc-providers/{provider}/untag-open-id-connect-provider",
			"Removes tags from an OpenID Connect provider."),

		opRoute(kms.OpCreateTrustAnchor, "POST", "/v1/trust-anchors",
			"Makes the account trust the client certificates of a certificate authority.",
			"Makes the account trust a certificate authority for client certificates."),
		opRoute(kms.OpListTrustAnchors, "GET", "/v1/trust-anchors", "Lists the trust anchors of the account.",
			"Lists the trust anchors."),
		opRoute(kms.OpGetTrustAnchor, "GET", "/v1/trust-anchors/{provider}", "Describes a trust anchor."),
		opRoute(kms.OpUpdateTrustAnchor, "PUT", "/v1/trust-anchors/{provider}",
			"Replaces the CA certificates of a trust anchor, its mappings, or both."),
		opRoute(kms.OpDeleteTrustAnchor, "DELETE", "/v1/trust-anchors/{provider}", "Deletes a trust anchor."),
	}
}

// redeemLoginRoute returns the route of AssumeRoleWithWebIdentity whose proof is a code from the console.
func redeemLoginRoute() Route {
	r := opRoute(kms.OpAssumeRoleWithWebIdentity, "POST", "/v1/redeem-login",
		"Exchanges the authorization code of a console login for temporary role credentials.")
	r.Name, r.Request = "RedeemLogin", reflect.TypeFor[kms.RedeemLoginRequest]()
	return r
}
