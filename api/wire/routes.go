package wire

import (
	"net/http"
	"reflect"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// Route is one method and path of the REST door.
type Route struct {
	Method string
	Path   string // Segments of Path in braces are path variables, named after the request's `path` tags.
	Name   string // Name is the name of the operation, batch or system route. Name and Path together are unique.

	Operation *kms.Operation // nil for a system route
	Request   reflect.Type   // the request's struct type; nil if the route takes none
	Answer    reflect.Type   // the response's struct type; nil if the route returns none
	Status    int            // HTTP status of a successful response
	Summary   string         // one sentence for the OpenAPI document
	Doc       string         // one sentence for the Go client's method; overrides Summary
	Text      bool           // The response is text, not JSON.
	Stream    bool           // The response is a byte stream, not JSON.
	// Open is set if the route needs no authentication. If an open route is an operation, the Go client calls it
	// without credentials.
	Open bool

	// NamePrefix is prepended to the path variable {name} to form the name in the request struct. It is "alias/" for
	// the routes of aliases, whose URL path may omit that prefix.
	NamePrefix string
}

// Routes returns the route table. Routes are matched in order, so the routes that must be fastest come first.
func Routes() []Route { return append(operationRoutes(), SystemRoutes()...) }

func operationRoutes() []Route {
	return slices.Concat(cryptoRoutes(), batchRoutes(), secretRoutes(), mountRoutes(), keyRoutes(), aliasRoutes(),
		storeRoutes(), kmipRoutes(),
		clusterRoutes(), identityRoutes())
}

func cryptoRoutes() []Route {
	return []Route{
		opRoute(kms.OpEncrypt, "POST", "/v1/keys/{key}/encrypt", "Encrypts up to 4096 bytes."),
		opRoute(kms.OpDecrypt, "POST", "/v1/decrypt",
			"Decrypts a ciphertext of a symmetric key. The ciphertext identifies the key."),
		opRoute(kms.OpDecrypt, "POST", "/v1/keys/{key}/decrypt", "Decrypts a ciphertext with the given key."),
		opRoute(kms.OpGenerateDataKey, "POST", "/v1/keys/{key}/generate-data-key",
			"Generates a random data key and returns it both in plaintext and encrypted."),
		opRoute(kms.OpGenerateDataKeyWithoutPlaintext, "POST", "/v1/keys/{key}/generate-data-key-without-plaintext",
			"Generates a random data key and returns only its ciphertext."),
		opRoute(kms.OpSign, "POST", "/v1/keys/{key}/sign", "Signs a message of up to 4096 bytes, or its digest.",
			"Signs a message or its digest."),
		opRoute(kms.OpVerify, "POST", "/v1/keys/{key}/verify",
			"Verifies a signature. An invalid signature returns the error invalid_signature.",
			"Verifies a signature. An invalid signature returns the error kms.CodeInvalidSignature."),
		opRoute(kms.OpGenerateMac, "POST", "/v1/keys/{key}/generate-mac",
			"Computes the HMAC of a message of up to 4096 bytes."),
		opRoute(kms.OpVerifyMac, "POST", "/v1/keys/{key}/verify-mac",
			"Verifies an HMAC. An invalid HMAC returns the error invalid_mac.",
			"Verifies an HMAC. An invalid HMAC returns the error kms.CodeInvalidMac."),
		opRoute(kms.OpReEncrypt, "POST", "/v1/keys/{key}/re-encrypt",
			"Re-encrypts a ciphertext under the given key. The plaintext does not leave the node."),
		opRoute(kms.OpGenerateRandom, "POST", "/v1/random", "Returns random bytes."),
		opRoute(kms.OpGenerateDataKeyPair, "POST", "/v1/keys/{key}/generate-data-key-pair",
			"Generates a key pair and returns its private key both in plaintext and encrypted."),
		opRoute(kms.OpGenerateDataKeyPairWithoutPlaintext, "POST",
			"/v1/keys/{key}/generate-data-key-pair-without-plaintext",
			"Generates a key pair and encrypts its private key."),
		opRoute(kms.OpDeriveSharedSecret, "POST", "/v1/keys/{key}/derive-shared-secret",
			"Derives the ECDH shared secret of a key and a peer's public key."),
		opRoute(kms.OpEncapsulate, "POST", "/v1/keys/{key}/encapsulate",
			"Generates a shared secret and its ciphertext (ML-KEM)."),
		opRoute(kms.OpDecapsulate, "POST", "/v1/keys/{key}/decapsulate",
			"Returns the shared secret of a ciphertext (ML-KEM)."),
		opRoute(kms.OpGetPublicKey, "GET", "/v1/keys/{key}/get-public-key",
			"Returns the public key of an asymmetric key."),
	}
}

func batchRoutes() []Route {
	return []Route{
		batchRoute[kms.EncryptBatchRequest](kms.OpEncrypt, "/v1/keys/{key}/encrypt-batch",
			"Encrypts up to 500 plaintexts. Each item succeeds or fails separately."),
		batchRoute[kms.DecryptBatchRequest](kms.OpDecrypt, "/v1/decrypt-batch",
			"Decrypts up to 500 ciphertexts. Each item succeeds or fails separately."),
		batchRoute[kms.ReEncryptBatchRequest](kms.OpReEncrypt, "/v1/keys/{key}/re-encrypt-batch",
			"Re-encrypts up to 500 ciphertexts under the given key. Each item succeeds or fails separately."),
		batchRoute[kms.GenerateDataKeyBatchRequest](kms.OpGenerateDataKey, "/v1/keys/{key}/generate-data-key-batch",
			"Generates up to 500 data keys. Each item succeeds or fails separately."),
	}
}

// keyRoutes returns the routes for keys and their metadata, lifecycle, policies, tags, material and grants.
func keyRoutes() []Route {
	return []Route{
		opRoute(kms.OpCreateKey, "POST", "/v1/keys", "Creates a key."),
		opRoute(kms.OpListKeys, "GET", "/v1/keys", "Lists the keys of the account and region.",
			"Returns one page of keys."),
		opRoute(kms.OpSearchKeys, "GET", "/v1/search-keys",
			"Finds keys by words in their aliases, description, tags or ID.",
			"Returns one page of the keys that match."),
		opRoute(kms.OpDescribeKey, "GET", "/v1/keys/{key}", "Describes a key."),
		opRoute(kms.OpGetKeyLastUsage, "GET", "/v1/keys/{key}/get-key-last-usage",
			"Reports when, how and by whom a key was last used."),
		opRoute(kms.OpEnableKey, "POST", "/v1/keys/{key}/enable", "Enables a key."),
		opRoute(kms.OpDisableKey, "POST", "/v1/keys/{key}/disable",
			"Disables a key. It cannot be used until it is enabled again."),
		opRoute(kms.OpScheduleKeyDeletion, "POST", "/v1/keys/{key}/schedule-deletion",
			"Schedules the deletion of a key in 7 to 30 days. The key cannot be used meanwhile."),
		opRoute(kms.OpCancelKeyDeletion, "POST", "/v1/keys/{key}/cancel-deletion",
			"Cancels the scheduled deletion of a key and leaves the key disabled."),
		opRoute(kms.OpUpdateKeyDescription, "POST", "/v1/keys/{key}/update-key-description",
			"Replaces a key's description."),

		opRoute(kms.OpGetKeyPolicy, "GET", "/v1/keys/{key}/get-key-policy", "Returns a key's policy."),
		opRoute(kms.OpPutKeyPolicy, "POST", "/v1/keys/{key}/put-key-policy", "Replaces a key's policy."),
		opRoute(kms.OpListKeyPolicies, "GET", "/v1/keys/{key}/list-key-policies",
			"Lists the names of a key's policies.", "Returns one page of the names of a key's policies."),
		opRoute(kms.OpTagResource, "POST", "/v1/keys/{key}/tag-resource", "Adds or replaces tags of a key."),
		opRoute(kms.OpUntagResource, "POST", "/v1/keys/{key}/untag-resource", "Removes tags from a key."),
		opRoute(kms.OpListResourceTags, "GET", "/v1/keys/{key}/list-resource-tags", "Lists a key's tags.",
			"Returns one page of a key's tags."),
		opRoute(kms.OpGetResources, "POST", "/v1/get-resources", "Lists keys by their tags.",
			"Returns one page of tagged keys."),

		opRoute(kms.OpRotateKeyOnDemand, "POST", "/v1/keys/{key}/rotate",
			"Rotates a key now. Older ciphertexts can still be decrypted."),
		opRoute(kms.OpEnableKeyRotation, "POST", "/v1/keys/{key}/enable-key-rotation", "Turns automatic rotation on."),
		opRoute(kms.OpDisableKeyRotation, "POST", "/v1/keys/{key}/disable-key-rotation",
			"Turns automatic rotation off."),
		opRoute(kms.OpGetKeyRotationStatus, "GET", "/v1/keys/{key}/get-key-rotation-status",
			"Returns the rotation settings of a key."),
		opRoute(kms.OpListKeyRotations, "GET", "/v1/keys/{key}/list-key-rotations",
			"Lists a key's rotations, or all versions of its material.", "Returns one page of a key's rotations."),
		retireRoute(),

		opRoute(kms.OpGetParametersForImport, "POST", "/v1/keys/{key}/get-parameters-for-import",
			"Returns a wrapping key and an import token for importing key material."),
		opRoute(kms.OpImportKeyMaterial, "POST", "/v1/keys/{key}/import-key-material",
			"Imports wrapped key material into a key whose origin is EXTERNAL."),
		opRoute(kms.OpDeleteImportedKeyMaterial, "POST", "/v1/keys/{key}/delete-imported-key-material",
			"Deletes imported key material. It can be imported again."),

		opRoute(kms.OpReplicateKey, "POST", "/v1/keys/{key}/replicate-key",
			"Creates a replica key of a multi-Region key in another region."),
		opRoute(kms.OpUpdatePrimaryRegion, "POST", "/v1/keys/{key}/update-primary-region",
			"Makes a replica key the primary key of a multi-Region key."),

		opRoute(kms.OpCreateGrant, "POST", "/v1/keys/{key}/create-grant",
			"Creates a grant, which lets a principal use a key."),
		opRoute(kms.OpListGrants, "GET", "/v1/keys/{key}/list-grants", "Lists the grants of a key.",
			"Returns one page of a key's grants."),
		opRoute(kms.OpRevokeGrant, "POST", "/v1/keys/{key}/revoke-grant", "Revokes a grant of a key."),
		opRoute(kms.OpRetireGrant, "POST", "/v1/retire-grant",
			"Retires a grant, which is identified by its token or by its key and ID."),
		opRoute(kms.OpListRetirableGrants, "GET", "/v1/list-retirable-grants",
			"Lists the grants that a principal may retire.",
			"Returns one page of the grants that a principal may retire."),
	}
}

func aliasRoutes() []Route {
	return []Route{
		opRoute(kms.OpCreateAlias, "POST", "/v1/aliases", "Creates an alias for a key."),
		opRoute(kms.OpListAliases, "GET", "/v1/aliases", "Lists all aliases, or those of the key in key_id.",
			"Returns one page of aliases."),
		withAliasPrefix(opRoute(kms.OpUpdateAlias, "PUT", "/v1/aliases/{name}", "Points an alias at another key.",
			"Points an alias at another key. The name must include the prefix \"alias/\".")),
		withAliasPrefix(opRoute(kms.OpDeleteAlias, "DELETE", "/v1/aliases/{name}", "Deletes an alias, but not its key.",
			"Deletes an alias, but not its key. The name must include the prefix \"alias/\".")),
	}
}

// storeRoutes returns the routes for key stores outside the cluster.
func storeRoutes() []Route {
	return []Route{
		opRoute(kms.OpCreateCustomKeyStore, "POST", "/v1/custom-key-stores",
			"Creates a disconnected external key store, after checking its proxy."),
		opRoute(kms.OpDescribeCustomKeyStores, "GET", "/v1/custom-key-stores",
			"Lists key stores with their connection states."),
		opRoute(kms.OpUpdateCustomKeyStore, "PUT", "/v1/custom-key-stores/{store}",
			"Changes the name, address or credential of a key store."),
		opRoute(kms.OpDeleteCustomKeyStore, "DELETE", "/v1/custom-key-stores/{store}",
			"Deletes a disconnected key store that has no keys."),
		opRoute(kms.OpConnectCustomKeyStore, "POST", "/v1/custom-key-stores/{store}/connect-custom-key-store",
			"Checks the proxy of a key store, and sets the store's state to CONNECTED or FAILED."),
		opRoute(kms.OpDisconnectCustomKeyStore, "POST", "/v1/custom-key-stores/{store}/disconnect-custom-key-store",
			"Makes the keys of a key store unavailable until it is connected again."),
	}
}

func clusterRoutes() []Route {
	return []Route{
		opRoute(kms.OpGetCallerIdentity, "GET", "/v1/caller-identity", "Returns the identity of the caller."),

		opRoute(kms.OpCreateAccount, "POST", "/v1/accounts",
			"Creates an account and its root access key. The secret is returned only once."),
		opRoute(kms.OpListAccounts, "GET", "/v1/accounts", "Lists the accounts of the cluster.",
			"Returns one page of accounts."),
		opRoute(kms.OpDisableAccount, "POST", "/v1/accounts/{account}/disable",
			"Suspends an account, exactly as SuspendAccount does."),
		opRoute(kms.OpSuspendAccount, "POST", "/v1/accounts/{account}/suspend",
			"Stops all access by an account until it is resumed."),
		opRoute(kms.OpResumeAccount, "POST", "/v1/accounts/{account}/resume", "Ends the suspension of an account."),

		opRoute(kms.OpPutAuthMount, "PUT", "/v1/sys/auth-mounts/{auth}",
			"Configures the account and issuer for Vault logins at an auth mount."),
		opRoute(kms.OpListAuthMounts, "GET", "/v1/sys/auth-mounts", "Lists the auth mounts."),
		opRoute(kms.OpDeleteAuthMount, "DELETE", "/v1/sys/auth-mounts/{auth}",
			"Deletes an auth mount. Logins at its path then use the operator account."),

		opRoute(kms.OpGetSetting, "GET", "/v1/sys/settings/{name}", "Returns a replicated setting."),
		opRoute(kms.OpPutSetting, "PUT", "/v1/sys/settings/{name}", "Changes a replicated setting."),
		opRoute(kms.OpLookupEvents, "GET", "/v1/audit/events",
			"Searches the audit logs of all nodes, newest record first.",
			"Returns one page of audit records from all nodes, newest first."),
		opRoute(kms.OpGetAuditCheckpoint, "GET", "/v1/audit/checkpoint",
			"Returns the latest signed head of each node's audit log, for verifying its files."),
		opRoute(kms.OpReadMembers, "GET", "/v1/sys/members", "Lists the nodes of the cluster."),
		opRoute(kms.OpAllowMember, "POST", "/v1/sys/members/{name}/allow",
			"Allows a removed or unexpected node to join."),
		opRoute(kms.OpRemoveMember, "DELETE", "/v1/sys/members/{name}",
			"Removes a node from the cluster and refuses its name from then on."),
		opRoute(kms.OpPromoteMember, "POST", "/v1/sys/members/{name}/promote",
			"Makes a node a voter as soon as it has caught up."),
		opRoute(kms.OpDemoteMember, "POST", "/v1/sys/members/{name}/demote",
			"Removes a node's vote until it is promoted again. The node keeps serving requests."),
		opRoute(kms.OpTransferLeadership, "POST", "/v1/sys/transfer-leadership",
			"Transfers leadership to the named node, or to the most suitable other node if none is named."),
		opRoute(kms.OpListSites, "GET", "/v1/sys/sites", "Lists the sites and their replication lag."),
		opRoute(kms.OpSetSiteBound, "PUT", "/v1/sys/sites/{site}/bound",
			"Sets how long a site's nodes keep serving requests while they cannot reach the leader."),
		opRoute(kms.OpSwitchoverSite, "POST", "/v1/sys/sites/{site}/switchover",
			"Starts to move the voter and leader roles to a site. ListSites shows the progress."),
		opRoute(kms.OpRejoinSite, "POST", "/v1/sys/sites/{site}/rejoin",
			"Merges the data of the nodes that a failover left behind at a site, and lets them rejoin."),
		opRoute(kms.OpGetLevel, "GET", "/v1/sys/level",
			"Returns the cluster's format level and the progress of an upgrade."),
		opRoute(kms.OpTakeLevel, "POST", "/v1/sys/level/take",
			"Finalizes an upgrade by moving the cluster to the newest format level that every node supports. Nodes "+
				"can then no longer be rolled back."),
		opRoute(kms.OpHoldLevel, "POST", "/v1/sys/level/hold",
			"Stops the cluster from moving to the next format level automatically, or lifts that hold."),
		opRoute(kms.OpRekey, "POST", "/v1/sys/rekey",
			"Starts a rekey and returns the new key shares. Requires a threshold of the current key shares."),
		opRoute(kms.OpRekeyStatus, "GET", "/v1/sys/rekey",
			"Describes the current set of key shares and any rekey in progress."),
		opRoute(kms.OpRekeyProve, "POST", "/v1/sys/rekey/prove",
			"Records that holders have received their new key shares."),
		opRoute(kms.OpRekeyFinish, "POST", "/v1/sys/rekey/finish",
			"Activates the new key shares in place of the old ones. Requires a threshold of the new shares."),
		opRoute(kms.OpRekeyCancel, "DELETE", "/v1/sys/rekey", "Cancels a rekey. The current key shares stay valid."),
		opRoute(kms.OpDestructionStatus, "GET", "/v1/sys/destruction",
			"Reports where each node may still keep encrypted material of deleted keys."),
		opRoute(kms.OpGetClusterStatus, "GET", "/v1/sys/status", "Returns the health of every node, the problems "+
			"that need attention, and the requests of the last hour."),
		opRoute(kms.OpGetAutoUnseal, "GET", "/v1/sys/auto-unseal",
			"Lists the provider keys that unseal nodes automatically."),
		opRoute(kms.OpAddAutoUnseal, "POST", "/v1/sys/auto-unseal", "Adds an auto-unseal key that this node's "+
			"provider protects. Requires a threshold of the key shares."),
		opRoute(kms.OpRemoveAutoUnseal, "POST", "/v1/sys/auto-unseal/remove",
			"Removes an auto-unseal key of a provider."),
		withStreamResponse(opRoute(kms.OpSaveSnapshot, "GET", "/v1/sys/snapshot",
			"Returns a backup of the cluster as a file.")),
		opRoute(kms.OpStageSnapshot, "POST", "/v1/sys/snapshot/stage",
			"Uploads one part of a backup for a restore or merge."),
		opRoute(kms.OpRestoreSnapshot, "POST", "/v1/sys/snapshot/restore",
			"Replaces the cluster's state with a staged backup and seals all nodes."),
		opRoute(kms.OpMergeSnapshot, "POST", "/v1/sys/snapshot/merge",
			"Adds the keys and secrets of a staged backup that the cluster lacks."),
		opRoute(kms.OpRelease, "POST", "/v1/sys/release",
			"Resumes the deletions that are on hold after a restore, a recovery, an outage or a clock jump."),
		opRoute(kms.OpResetKeyPolicy, "POST", "/v1/sys/reset-key-policy",
			"Resets a key of any account to the default policy. Requires a threshold of the key shares."),
		opRoute(kms.OpListLockedKeys, "GET", "/v1/sys/locked-keys", "Lists the keys whose policy nobody can change.",
			"Returns one page of the keys whose policy nobody can change."),
		opRoute(kms.OpListOpenItems, "GET", "/v1/sys/open-items", "Lists the changes that a rejoin did not apply.",
			"Returns one page of the changes that a rejoin did not apply."),
		opRoute(kms.OpAcceptOpenItems, "POST", "/v1/sys/open-items/accept",
			"Applies open items, such as new credentials and permissions."),
		opRoute(kms.OpDismissOpenItems, "POST", "/v1/sys/open-items/dismiss",
			"Closes open items without applying them."),
		opRoute(kms.OpEnableApprovals, "POST", "/v1/sys/approvals/enable",
			"Turns approvals on, or replaces the approvers. Requires a threshold of the key shares."),
		opRoute(kms.OpDisableApprovals, "POST", "/v1/sys/approvals/disable",
			"Turns approvals off. Requires a threshold of the key shares."),
		opRoute(kms.OpListApprovals, "GET", "/v1/sys/approvals", "Lists the approvers and the pending requests.",
			"Returns the approvers and one page of the pending requests."),
		opRoute(kms.OpDescribeApproval, "GET", "/v1/sys/approvals/requests/{request}", "Describes a pending request."),
		opRoute(kms.OpApproveRequests, "POST", "/v1/sys/approvals/approve",
			"Approves pending requests with an approver's signature."),
		opRoute(kms.OpRejectRequests, "POST", "/v1/sys/approvals/reject",
			"Rejects pending requests with an approver's signature."),
		opRoute(kms.OpSeal, "POST", "/v1/sys/seal", "Seals this node, or every node.",
			"Seals the first address's node, or every node of the cluster."),
	}
}

// The names of the system routes.
const (
	Health       = "Health"
	SealStatusOf = "SealStatus"
	Init         = "Init"
	Unseal       = "Unseal"
	CancelUnseal = "CancelUnseal"
	NewRootKey   = "CreateRootAccessKey"
	Failover     = "FailoverSite"
	OpenAPI      = "OpenAPI"
	Metrics      = "Metrics"

	Collect       = "CollectKeyShares"
	CancelCollect = "CancelCollect"

	UnsealRecipients = "UnsealRecipients"
)

// SystemRoutes returns the routes that are not operations. They work on a sealed node and need no identity.
func SystemRoutes() []Route {
	return []Route{
		newSystemRoute[noBody, HealthAnswer](Health, "GET", "/v1/sys/health",
			"Reports whether this node can serve cryptographic operations: 200 if so, 501 before init, otherwise 503."),
		newSystemRoute[noBody, SealStatus](SealStatusOf, "GET", "/v1/sys/seal-status",
			"Reports whether this node is sealed, and the progress of the unseal attempt."),
		newSystemRoute[InitRequest, InitAnswer](Init, "POST", "/v1/sys/init",
			"Initializes the cluster and returns its key shares. Except on loopback, it requires the init token."),
		newSystemRoute[UnsealRequest, UnsealAnswer](Unseal, "POST", "/v1/sys/unseal", "Submits one key share."),
		newSystemRoute[noBody, UnsealRecipientsAnswer](UnsealRecipients, "GET", "/v1/sys/unseal",
			"Lists the members and peer addresses to which this node relays key shares."),
		newSystemRoute[CancelUnsealRequest, SealStatus](CancelUnseal, "DELETE", "/v1/sys/unseal",
			"Cancels an unseal attempt and discards its key shares."),
		newSystemRoute[RootAccessKeyRequest, RootAccessKeyAnswer](NewRootKey, "POST", "/v1/sys/root-access-key",
			"Replaces all access keys of an account's root user with a new one. Requires a threshold of "+
				"the key shares."),
		newSystemRoute[ceremony.FailoverRequest, ceremony.FailoverAnswer](Failover, "POST", "/v1/sys/failover",
			"Makes a site's nodes the voters while there is no leader. Requires a threshold of the key shares."),
		newSystemRoute[ceremony.CollectRequest, ceremony.CollectAnswer](Collect, "POST", "/v1/sys/collect",
			"Submits a holder's key share for a ceremony. Returns a ticket once the threshold is reached."),
		newSystemRoute[ceremony.CancelCollectRequest, ceremony.Collection](CancelCollect, "POST",
			"/v1/sys/collect/cancel",
			"Wipes the key shares that were collected for a ceremony."),
		newSystemRoute[noBody, noBody](OpenAPI, "GET", "/v1/openapi.json", "Returns this OpenAPI document."),
		withTextResponse(newSystemRoute[noBody, noBody](Metrics, "GET", "/metrics", "Returns the node's metrics in "+
			"the format that the scraper requests. Requires the configured metrics_token, except on a development "+
			"node.")),
	}
}

// SystemRoute returns the system route with the given name. It panics on an unknown name, which is a programming error.
func SystemRoute(name string) Route {
	for _, r := range SystemRoutes() {
		if r.Name == name {
			return r
		}
	}
	panic("wire: no system route " + name)
}

func opRoute(op *kms.Operation, method, path, summary string, doc ...string) Route {
	r := Route{Method: method, Path: path, Name: op.Name, Operation: op, Summary: summary, Doc: strings.Join(doc, " "),
		Request: op.RequestType(), Answer: op.AnswerType(), Status: http.StatusOK}
	if op.Created {
		r.Status = http.StatusCreated
	}
	r.Open = op.Open
	return r
}

// batchRoute returns the route that applies an operation to many items at once.
func batchRoute[Request any](op *kms.Operation, path, summary string) Route {
	r := opRoute(op, "POST", path, summary)
	r.Name, r.Request, r.Answer = op.Name+"Batch", reflect.TypeFor[Request](), reflect.TypeFor[kms.BatchAnswer]()
	return r
}

// retireRoute returns the route that disables some versions of a key, and not the whole key.
func retireRoute() Route {
	r := opRoute(kms.OpDisableKey, "POST", "/v1/keys/{key}/retire-versions",
		"Stops the earlier versions of a key from decrypting, or undoes that. Nothing is destroyed.")
	r.Name, r.Request = "RetireKeyVersions", reflect.TypeFor[kms.RetireKeyVersionsRequest]()
	return r
}

func withAliasPrefix(r Route) Route {
	r.NamePrefix = "alias/"
	return r
}

// withStreamResponse marks a route whose response is a file.
func withStreamResponse(r Route) Route {
	r.Stream = true
	return r
}

type noBody struct{}

// withTextResponse marks a route whose response is text.
func withTextResponse(r Route) Route {
	r.Text = true
	return r
}

func newSystemRoute[Request, Answer any](name, method, path, summary string) Route {
	r := Route{Method: method, Path: path, Name: name, Summary: summary, Status: http.StatusOK, Open: true}
	if t := reflect.TypeFor[Request](); t != reflect.TypeFor[noBody]() {
		r.Request = t
	}
	if t := reflect.TypeFor[Answer](); t != reflect.TypeFor[noBody]() {
		r.Answer = t
	}
	return r
}
