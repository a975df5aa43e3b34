package limits

import (
	"math"

	"github.com/lockstep-kms/lockstep/internal/retention"
	"github.com/lockstep-kms/lockstep/kms"
)

// These maxima also bound stored formats or other constants.
const (
	MaxAliasesOfKey = 50
	MaxUnsealKeys   = 8
	MaxKeyringTerms = 1024
)

const (
	maxKeys       = "max_keys_per_account"
	destroy       = "destroy unused versions with 'lockstep secret destroy'"
	deleteID      = "delete unused ones with 'lockstep role secret-id delete', and give new ones a lifetime"
	deleteInlines = "remove unused inline policies with 'lockstep user policy delete', or the same command for a " +
		"role or group"
	endRequests = "complete approved requests by rerunning their commands, or ask an approver to run 'lockstep " +
		"approval reject'"
	endTokens = "revoke all tokens of a role with 'lockstep role revoke-sessions'; its clients must log in " +
		"again. To stay below the limit, shorten the token lifetime with 'lockstep role update --token-ttl 1h'"
)

// Keys.
var (
	Keys = configured("keys", maxKeys, "keys", Problem,
		"delete unused keys with 'lockstep key schedule-deletion'; they count toward the limit until they are deleted")
	KeyBytes = configured("key_bytes", "max_key_bytes_per_account", "bytes of keys", AccountFull,
		"remove unused grants, aliases and tags")
	ManagedKeys = fixed("managed_keys", 64, "managed keys", "region", Reminder,
		"managed keys cannot be deleted, so use 'lockstep key create' for further keys")
	KeyStores = fixed("key_stores", 10, "key stores", "region", Reminder,
		"delete unused ones with 'lockstep custom-key-store delete'")
	Aliases = fixed("aliases", MaxAliasesOfKey, "aliases", "key", Reminder,
		"delete unused ones with 'lockstep alias delete'")
	Grants = fixed("grants", 50_000, "grants", "key", Problem,
		"revoke unused ones with 'lockstep grant revoke', or spread them over more keys")
	KeyRegions = fixed("key_regions", 8, "regions", "key", Silent, "delete an unused replica key")
	Rotations  = fixed("on_demand_rotations", 25, "on-demand rotations", "key", Reminder,
		"only the AWS API has this limit, so use 'lockstep key rotate', or rotate on a schedule with "+
			"'lockstep key rotation enable'")
	KeyVersions = fixed("key_versions", kms.MaxKeyVersions, "versions", "key", Reminder,
		"a key at this limit still works but no longer rotates, so point its aliases to a new key with "+
			"'lockstep alias update'")
	VersionNumbers = fixed("version_numbers", math.MaxInt32, "version numbers", "key or secret", Reminder,
		"move to a new key or secret")
)

// Secrets and KMIP.
var (
	Secrets = configured("secrets", maxKeys, "secrets", Problem,
		"remove unused secrets with 'lockstep secret destroy-all'")
	SecretValues = configured("account_secret_versions", maxKeys, "versions of secrets", Problem, destroy)
	SecretBytes  = configured("secret_bytes", "max_secret_bytes_per_account", "bytes of secrets", AccountFull,
		destroy+"; 'lockstep secret list --sizes' shows the largest secrets")
	SecretVersions = fixed("secret_versions", retention.MaxVersions, "versions", "secret", Problem,
		destroy+", or run 'lockstep secret update --max-versions 100' to destroy the oldest versions "+
			"automatically on each write")
	Mounts  = fixed("mounts", 1000, "mounts", "account", Reminder, "remove unused ones with 'lockstep mount disable'")
	Objects = configured("kmip_objects", maxKeys, "KMIP objects", Problem,
		"have clients destroy unused objects; a destroyed object counts toward the limit for as long as "+
			"it can be restored")
	KMIPCertificates = fixed("kmip_certificates", 8, "certificates", "KMIP client", Reminder,
		"revoke all certificates except the one in use with 'lockstep kmip client revoke --keep "+
			"CERTIFICATE'")
)

// Identities. Most values are those of AWS IAM.
var (
	Users    = fixed("users", 5000, "users", "account", Reminder, "delete unused ones with 'lockstep user delete'")
	Groups   = fixed("groups", 300, "groups", "account", Reminder, "delete unused ones with 'lockstep group delete'")
	Roles    = fixed("roles", 1000, "roles", "account", Reminder, "delete unused ones with 'lockstep role delete'")
	Policies = fixed("policies", 1500, "policies", "account", Reminder,
		"delete unused ones with 'lockstep policy delete'")
	PolicyVersions = fixed("policy_versions", 5, "versions", "policy", Silent,
		"delete one with 'lockstep policy version delete'")
	Providers = fixed("providers", 100, "identity providers", "account", Reminder,
		"delete unused ones with 'lockstep oidc-provider delete' or 'lockstep trust-anchor delete'")
	AccessKeys = fixed("access_keys", 2, "access keys", "user", Silent, "delete one with 'lockstep access-key delete'")
	UserGroups = fixed("user_groups", 10, "groups", "user", Reminder,
		"remove unused memberships with 'lockstep group remove-user'")
	AttachedPolicies = fixed("attached_policies", 10, "attached policies", "identity", Reminder,
		"detach unused ones with 'lockstep user policy detach', or the same command for a role or group")

	// These are higher than at AWS, because 'allow' writes one policy for each resource. fsm.MaxBody bounds them.
	InlinePolicies = fixed("inline_policies", 250, "inline policies", "identity", Reminder, deleteInlines)
	InlineBytes    = fixed("inline_policy_bytes", 100<<10, "bytes of inline policies", "identity", Reminder,
		deleteInlines)
	IdentityBytes = fixed("identity_bytes", 106<<10, "bytes of policies and tags", "identity", Reminder, deleteInlines)
)

// Logins.
var (
	RoleTokens    = fixed("role_tokens", 5000, "renewable tokens", "role", Problem, endTokens)
	AccountTokens = fixed("account_tokens", 20_000, "renewable tokens", "account", Problem, endTokens)
	// The rest of AccountTokens is reserved for the roles that cannot fall back on a sealed token.
	UnreservedTokens = fixed("unreserved_tokens", 10_000, "general-purpose renewable tokens", "account", Reminder,
		"at this limit, new tokens are renewable only if they are periodic or "+
			"limited-use tokens. To make room, "+endTokens)
	RoleSecretIDs    = fixed("role_secret_ids", 5000, "secret ids", "role", Problem, deleteID)
	AccountSecretIDs = fixed("account_secret_ids", 20_000, "secret ids", "account", Problem, deleteID)
	Revocations      = fixed("revoked_sessions", 0, "revoked sessions", "revocation list", Problem,
		"a revoked session stays on the revocation list until the session expires. While the list is "+
			"full, revoke sessions with 'lockstep role revoke-sessions' or 'lockstep access-key deactivate', "+
			"which do not use the list")
	Suspensions = fixed("suspensions", 20_000, "suspensions", "account", Problem,
		"lift suspensions that are no longer needed: delete suspended users and roles, or run "+
			"'lockstep access resume' for people whom their identity provider already blocks. A lifted suspension "+
			"counts toward the limit for another 30 days")
)

// The cluster.
var (
	AuthMounts = fixed("auth_mounts", 1000, "auth mounts", "cluster", Reminder,
		"delete unused ones with 'lockstep auth-mount delete'")
	CallerApprovals  = fixed("caller_approval_requests", 50, "approval requests", "caller", Silent, endRequests)
	AccountApprovals = fixed("approval_requests", 500, "approval requests", "account", Reminder, endRequests)
	// Package cluster may not import this table, so a test compares its MaxMembers.
	Members = fixed("members", 250, "nodes", "cluster", Reminder,
		"remove unused ones with 'lockstep operator remove'")
	UnsealKeys = fixed("auto_unseal_keys", MaxUnsealKeys, "auto-unseal keys", "cluster", Reminder,
		"remove unused ones with 'lockstep operator auto-unseal remove'")
	KeyringTerms = fixed("keyring_terms", MaxKeyringTerms, "storage encryption keys", "cluster", Reminder,
		"each rekey adds a key that encrypts stored data, so do not rekey again until the old keys are "+
			"retired; see 'lockstep operator rekey status'")
)
