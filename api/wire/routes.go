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
	// Open is set if the route needs no authentication. A client sends no credentials with an open operation.
	Open bool

	// NamePrefix is the prefix that the request's name has in front of the path variable {name}. The URL path of an
	// alias may omit "alias/", but the request always includes it.
	NamePrefix string
}

// Routes returns the route table. Routes are matched in order, so the routes that must be fastest come first.
func Routes() []Route { return append(operationRoutes(), SystemRoutes()...) }

func operationRoutes() []Route {
	return slices.Concat(cryptoRoutes(), batchRoutes(), keyRoutes(), aliasRoutes(), storeRoutes(), clusterRoutes(),
		identityRoutes(), secretRoutes())
}

func cryptoRoutes() []Route {
	return []Route{
		opRoute(kms.OpEncrypt, "POST", "/v1/keys/{key}/encrypt", "Encrypts up to 4096 bytes."),
		opRoute(kms.OpDecrypt, "POST", "/v1/decrypt", "Decrypts a ciphertext; it names its key itself."),
		opRoute(kms.OpDecrypt, "POST", "/v1/keys/{key}/decrypt", "Decrypts a ciphertext, with this key and no other."),
		opRoute(kms.OpGenerateDataKey, "POST", "/v1/keys/{key}/generate-data-key",
			"Makes a random data key, in plaintext and encrypted.", "Makes a data key."),
		opRoute(kms.OpGenerateDataKeyWithoutPlaintext, "POST", "/v1/keys/{key}/generate-data-key-without-plaintext",
			"Makes a random data key and answers it encrypted only.",
			"Makes a data key and answers it encrypted only."),
		opRoute(kms.OpSign, "POST", "/v1/keys/{key}/sign", "Signs a message of up to 4096 bytes, or its digest.",
			"Signs a message or its digest."),
		opRoute(kms.OpVerify, "POST", "/v1/keys/{key}/verify",
			"Says that a signature is right; one that is not is refused.",
			"Checks a signature; one that is not right is an error, kms.CodeInvalidSignature."),
		opRoute(kms.OpGenerateMac, "POST", "/v1/keys/{key}/generate-mac",
			"Makes the HMAC of a message of up to 4096 bytes.", "Makes an HMAC."),
		opRoute(kms.OpVerifyMac, "POST", "/v1/keys/{key}/verify-mac",
			"Says that an HMAC is right; one that is not is refused.",
			"Checks an HMAC; one that is not right is an error, kms.CodeInvalidMac."),
		opRoute(kms.OpReEncrypt, "POST", "/v1/keys/{key}/re-encrypt",
			"Decrypts a ciphertext and encrypts it under this key; the plaintext does not leave the node.",
			"Moves a ciphertext to another key."),
		opRoute(kms.OpGenerateRandom, "POST", "/v1/random", "Answers random bytes."),
		opRoute(kms.OpGenerateDataKeyPair, "POST", "/v1/keys/{key}/generate-data-key-pair",
			"Makes a random key pair; its private key is answered in plaintext and encrypted.",
			"Makes a data key pair."),
		opRoute(kms.OpGenerateDataKeyPairWithoutPlaintext, "POST",
			"/v1/keys/{key}/generate-data-key-pair-without-plaintext",
			"Makes a random key pair and answers its private key encrypted only.",
			"Makes a data key pair and answers its private key encrypted only."),
		opRoute(kms.OpDeriveSharedSecret, "POST", "/v1/keys/{key}/derive-shared-secret",
			"Derives the ECDH secret that the key shares with another's public key.",
			"Derives the secret that a key shares with another's public key."),
		opRoute(kms.OpEncapsulate, "POST", "/v1/keys/{key}/encapsulate",
			"Makes a shared secret and its ciphertext (ML-KEM).", "Makes a shared secret and its ciphertext."),
		opRoute(kms.OpDecapsulate, "POST", "/v1/keys/{key}/decapsulate",
			"Answers the shared secret of a ciphertext (ML-KEM).", "Returns the shared secret of a ciphertext."),
		opRoute(kms.OpGetPublicKey, "GET", "/v1/keys/{key}/get-public-key",
			"Answers the public key of an asymmetric key."),
	}
}

func batchRoutes() []Route {
	return []Route{
		batchRoute[kms.EncryptBatchRequest](kms.OpEncrypt, "/v1/keys/{key}/encrypt-batch",
			"Encrypts up to 500 plaintexts, each with its own outcome."),
		batchRoute[kms.DecryptBatchRequest](kms.OpDecrypt, "/v1/decrypt-batch",
			"Decrypts up to 500 ciphertexts, each with its own outcome."),
		batchRoute[kms.GenerateDataKeyBatchRequest](kms.OpGenerateDataKey, "/v1/keys/{key}/generate-data-key-batch",
			"Makes up to 500 data keys, each with its own outcome."),
	}
}

// keyRoutes returns the routes for keys and their metadata, lifecycle, policies, tags, material and grants.
func keyRoutes() []Route {
	return []Route{
		opRoute(kms.OpCreateKey, "POST", "/v1/keys", "Creates a key."),
		opRoute(kms.OpListKeys, "GET", "/v1/keys", "Lists the keys of the account and region.",
			"Returns one page of keys."),
		opRoute(kms.OpSearchKeys, "GET", "/v1/search-keys",
			"Finds keys by words in their aliases, description, tags or id.",
			"Returns one page of the keys that match."),
		opRoute(kms.OpDescribeKey, "GET", "/v1/keys/{key}", "Describes a key."),
		opRoute(kms.OpGetKeyLastUsage, "GET", "/v1/keys/{key}/get-key-last-usage",
			"Says when, how and by whom a key was last used."),
		opRoute(kms.OpEnableKey, "POST", "/v1/keys/{key}/enable", "Enables a key."),
		opRoute(kms.OpDisableKey, "POST", "/v1/keys/{key}/disable",
			"Disables a key; it does no cryptography until it is enabled.", "Disables a key."),
		opRoute(kms.OpScheduleKeyDeletion, "POST", "/v1/keys/{key}/schedule-deletion",
			"Has a key destroyed after 7 to 30 days; it does no cryptography meanwhile.",
			"Has a key destroyed after a waiting time."),
		opRoute(kms.OpCancelKeyDeletion, "POST", "/v1/keys/{key}/cancel-deletion",
			"Keeps a key that was to be deleted; it is disabled then."),
		opRoute(kms.OpUpdateKeyDescription, "POST", "/v1/keys/{key}/update-key-description",
			"Replaces a key's description."),

		opRoute(kms.OpGetKeyPolicy, "GET", "/v1/keys/{key}/get-key-policy", "Answers a key's policy."),
		opRoute(kms.OpPutKeyPolicy, "POST", "/v1/keys/{key}/put-key-policy", "Replaces a key's policy."),
		opRoute(kms.OpListKeyPolicies, "GET", "/v1/keys/{key}/list-key-policies",
			"Lists the names of a key's policies.", "Returns one page of the names of a key's policies."),
		opRoute(kms.OpTagResource, "POST", "/v1/keys/{key}/tag-resource", "Sets tags of a key."),
		opRoute(kms.OpUntagResource, "POST", "/v1/keys/{key}/untag-resource", "Takes tags off a key."),
		opRoute(kms.OpListResourceTags, "GET", "/v1/keys/{key}/list-resource-tags", "Lists a key's tags.",
			"Returns one page of a key's tags."),
		opRoute(kms.OpGetResources, "POST", "/v1/get-resources", "Lists keys by their tags.",
			"Returns one page of tagged keys."),

		opRoute(kms.OpRotateKeyOnDemand, "POST", "/v1/keys/{key}/rotate",
			"Gives a key new material now; older ciphertexts stay readable.", "Gives a key new material now."),
		opRoute(kms.OpEnableKeyRotation, "POST", "/v1/keys/{key}/enable-key-rotation", "Turns automatic rotation on."),
		opRoute(kms.OpDisableKeyRotation, "POST", "/v1/keys/{key}/disable-key-rotation",
			"Turns automatic rotation off."),
		opRoute(kms.OpGetKeyRotationStatus, "GET", "/v1/keys/{key}/get-key-rotation-status",
			"Says how a key is rotated."),
		opRoute(kms.OpListKeyRotations, "GET", "/v1/keys/{key}/list-key-rotations",
			"Lists a key's rotations, or all of its materials.", "Returns one page of a key's rotations."),

		opRoute(kms.OpGetParametersForImport, "POST", "/v1/keys/{key}/get-parameters-for-import",
			"Answers a wrapping key and an import token."),
		opRoute(kms.OpImportKeyMaterial, "POST", "/v1/keys/{key}/import-key-material",
			"Brings wrapped key material into a key of origin EXTERNAL.", "Brings wrapped key material into a key."),
		opRoute(kms.OpDeleteImportedKeyMaterial, "POST", "/v1/keys/{key}/delete-imported-key-material",
			"Deletes imported key material; the key waits for another import.", "Deletes imported key material."),

		opRoute(kms.OpReplicateKey, "POST", "/v1/keys/{key}/replicate-key",
			"Makes a replica of a multi-Region key in another region."),
		opRoute(kms.OpUpdatePrimaryRegion, "POST", "/v1/keys/{key}/update-primary-region",
			"Makes a replica of a multi-Region key its primary key."),

		opRoute(kms.OpCreateGrant, "POST", "/v1/keys/{key}/create-grant", "Lets a principal use a key."),
		opRoute(kms.OpListGrants, "GET", "/v1/keys/{key}/list-grants", "Lists the grants of a key.",
			"Returns one page of a key's grants."),
		opRoute(kms.OpRevokeGrant, "POST", "/v1/keys/{key}/revoke-grant", "Ends a grant of a key."),
		opRoute(kms.OpRetireGrant, "POST", "/v1/retire-grant",
			"Ends a grant, by its token or by key and id; for who was named to retire it.",
			"Ends a grant, by its token or by key and id."),
		opRoute(kms.OpListRetirableGrants, "GET", "/v1/list-retirable-grants",
			"Lists the grants that a principal may retire.",
			"Returns one page of the grants that a principal may retire."),
	}
}

func aliasRoutes() []Route {
	return []Route{
		opRoute(kms.OpCreateAlias, "POST", "/v1/aliases", "Gives a key another name."),
		opRoute(kms.OpListAliases, "GET", "/v1/aliases", "Lists aliases, of one key if key_id names it.",
			"Returns one page of aliases."),
		withAliasPrefix(opRoute(kms.OpUpdateAlias, "PUT", "/v1/aliases/{name}", "Moves an alias to another key.",
			"Moves an alias. The name has the prefix \"alias/\" here too.")),
		withAliasPrefix(opRoute(kms.OpDeleteAlias, "DELETE", "/v1/aliases/{name}", "Deletes an alias; its key stays.",
			"Deletes an alias. The name has the prefix \"alias/\" here too.")),
	}
}

// storeRoutes returns the routes for key stores outside the cluster.
func storeRoutes() []Route {
	return []Route{
		opRoute(kms.OpCreateCustomKeyStore, "POST", "/v1/custom-key-stores",
			"Creates a key store outside the cluster: none is served, so it is refused.",
			"Asks for a key store outside the cluster. This release serves none: whoever may ask gets kms.CodeUnsupported, here and from what changes one."),
		opRoute(kms.OpDescribeCustomKeyStores, "GET", "/v1/custom-key-stores",
			"Lists the key stores outside the cluster: none is served, so there are none.",
			"Returns one page of key stores outside the cluster: an empty one."),
		opRoute(kms.OpUpdateCustomKeyStore, "PUT", "/v1/custom-key-stores/{store}",
			"Changes a key store outside the cluster: none is served, so it is refused.",
			"Changes a key store outside the cluster."),
		opRoute(kms.OpDeleteCustomKeyStore, "DELETE", "/v1/custom-key-stores/{store}",
			"Deletes a key store outside the cluster: none is served, so it is refused.",
			"Deletes a key store outside the cluster."),
		opRoute(kms.OpConnectCustomKeyStore, "POST", "/v1/custom-key-stores/{store}/connect-custom-key-store",
			"Connects a key store outside the cluster: none is served, so it is refused.",
			"Connects a key store outside the cluster."),
		opRoute(kms.OpDisconnectCustomKeyStore, "POST", "/v1/custom-key-stores/{store}/disconnect-custom-key-store",
			"Disconnects a key store outside the cluster: none is served, so it is refused.",
			"Disconnects a key store outside the cluster."),
	}
}

func clusterRoutes() []Route {
	return []Route{
		opRoute(kms.OpGetCallerIdentity, "GET", "/v1/caller-identity", "Says who the caller is.",
			"Says who the client is to the cluster."),

		opRoute(kms.OpCreateAccount, "POST", "/v1/accounts",
			"Creates an account; its root access key is answered this once.",
			"Makes an account with a root access key."),
		opRoute(kms.OpListAccounts, "GET", "/v1/accounts", "Lists the accounts of the cluster.",
			"Returns one page of accounts."),
		opRoute(kms.OpDisableAccount, "POST", "/v1/accounts/{account}/disable",
			"Disables an account and all of its access keys.", "Disables an account and its access keys."),

		opRoute(kms.OpGetSetting, "GET", "/v1/sys/settings/{name}", "Answers a replicated setting."),
		opRoute(kms.OpPutSetting, "PUT", "/v1/sys/settings/{name}", "Changes a replicated setting."),
		opRoute(kms.OpLookupEvents, "GET", "/v1/audit/events",
			"Finds records of the audit trail of all nodes, newest first.",
			"Returns one page of the records of the audit trail of all nodes, newest first."),
		opRoute(kms.OpGetAuditCheckpoint, "GET", "/v1/audit/checkpoint",
			"Answers the latest signed head of each node's audit trail, to verify its files against.",
			"Returns the latest signed head of each node's audit trail."),
		opRoute(kms.OpReadMembers, "GET", "/v1/sys/members", "Lists the nodes of the cluster."),
		opRoute(kms.OpAllowMember, "POST", "/v1/sys/members/{name}/allow",
			"Lets a removed or unexpected node name join."),
		opRoute(kms.OpRemoveMember, "DELETE", "/v1/sys/members/{name}",
			"Removes a node; its name is refused from then on.", "Removes a node from the cluster."),
		opRoute(kms.OpPromoteMember, "POST", "/v1/sys/members/{name}/promote",
			"Gives a node a vote, which it has as soon as it has caught up."),
		opRoute(kms.OpDemoteMember, "POST", "/v1/sys/members/{name}/demote",
			"Takes a node's vote, until it is given one again; it goes on serving."),
		opRoute(kms.OpTransferLeadership, "POST", "/v1/sys/transfer-leadership",
			"Transfers leadership to the named node, or to the most suitable other node if none is named."),
		opRoute(kms.OpGetLevel, "GET", "/v1/sys/level",
			"Returns the cluster's format level and the progress of an upgrade."),
		opRoute(kms.OpTakeLevel, "POST", "/v1/sys/level/take", "Takes the level of the newest release that every "+
			"node runs. No node can return to the release before."),
		opRoute(kms.OpHoldLevel, "POST", "/v1/sys/level/hold",
			"Keeps the cluster from taking the next level by itself, or lets it again."),
		opRoute(kms.OpRekey, "POST", "/v1/sys/rekey", "Makes new key shares with a threshold of the present ones; "+
			"they are answered this once, and take over when the rekey is finished.",
			"Makes new key shares, which take over when the rekey is finished."),
		opRoute(kms.OpRekeyStatus, "GET", "/v1/sys/rekey", "Says which key shares unseal, and which are to take over."),
		opRoute(kms.OpRekeyProve, "POST", "/v1/sys/rekey/prove", "Notes that holders have their new key shares."),
		opRoute(kms.OpRekeyFinish, "POST", "/v1/sys/rekey/finish", "Has the new key shares take over, with a "+
			"threshold of them; the ones before unseal nothing any more."),
		opRoute(kms.OpRekeyCancel, "DELETE", "/v1/sys/rekey", "Drops the new key shares; the present ones stay valid."),
		opRoute(kms.OpDestructionStatus, "GET", "/v1/sys/destruction",
			"Says, node by node, where sealed material of deleted keys may be left."),
		opRoute(kms.OpGetClusterStatus, "GET", "/v1/sys/status", "Returns the health of every node, the problems "+
			"that need attention, and the requests of the last hour."),
		opRoute(kms.OpGetAutoUnseal, "GET", "/v1/sys/auto-unseal",
			"Lists the keys of providers that unseal nodes beside the key shares."),
		opRoute(kms.OpAddAutoUnseal, "POST", "/v1/sys/auto-unseal", "Adds an auto-unseal key that this node's "+
			"provider protects. Requires a threshold of the key shares."),
		opRoute(kms.OpRemoveAutoUnseal, "POST", "/v1/sys/auto-unseal/remove",
			"Removes an auto-unseal key of a provider."),
		withStreamResponse(opRoute(kms.OpSaveSnapshot, "GET", "/v1/sys/snapshot",
			"Answers a backup of the cluster, as the file that it is.")),
		opRoute(kms.OpStageSnapshot, "POST", "/v1/sys/snapshot/stage",
			"Brings a part of a backup to the cluster, to be restored."),
		opRoute(kms.OpRestoreSnapshot, "POST", "/v1/sys/snapshot/restore",
			"Puts a staged backup in the place of the cluster's state, and seals all nodes."),
		opRoute(kms.OpMergeSnapshot, "POST", "/v1/sys/snapshot/merge",
			"Adds the keys and secrets of a staged backup that the cluster lacks."),
		opRoute(kms.OpReleaseRestored, "POST", "/v1/sys/snapshot/release",
			"Resumes held deletions like Release, but fails if keys would be deleted immediately."),
		opRoute(kms.OpRelease, "POST", "/v1/sys/release",
			"Lets deletions go on that are held after a restore, a recovery, an outage or a jump of the clocks."),
		opRoute(kms.OpResetKeyPolicy, "POST", "/v1/sys/reset-key-policy",
			"Gives a key of any account its default policy, with a threshold of the key shares."),
		opRoute(kms.OpListLockedKeys, "GET", "/v1/sys/locked-keys", "Lists the keys whose policy nobody can change.",
			"Returns one page of the keys whose policy nobody can change."),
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
	OpenAPI      = "OpenAPI"
	Metrics      = "Metrics"

	Collect       = "CollectKeyShares"
	CancelCollect = "CancelCollect"
)

// SystemRoutes returns the routes that are not operations. They work on a sealed node and need no identity.
func SystemRoutes() []Route {
	return []Route{
		newSystemRoute[noBody, HealthAnswer](Health, "GET", "/v1/sys/health",
			"Says whether this node serves cryptography now: 200, or 501 before init, or 503."),
		newSystemRoute[noBody, SealStatus](SealStatusOf, "GET", "/v1/sys/seal-status",
			"Says whether this node is sealed and how far unsealing is."),
		newSystemRoute[InitRequest, InitAnswer](Init, "POST", "/v1/sys/init",
			"Makes the cluster's keys, once. Off loopback it needs the init token."),
		newSystemRoute[UnsealRequest, UnsealAnswer](Unseal, "POST", "/v1/sys/unseal", "Submits one key share."),
		newSystemRoute[CancelUnsealRequest, SealStatus](CancelUnseal, "DELETE", "/v1/sys/unseal",
			"Forgets the shares of an attempt."),
		newSystemRoute[RootAccessKeyRequest, RootAccessKeyAnswer](NewRootKey, "POST", "/v1/sys/root-access-key",
			"Makes a new access key of the operator account's root with a threshold of the key shares, in the place "+
				"of all that it had."),
		newSystemRoute[ceremony.CollectRequest, ceremony.CollectAnswer](Collect, "POST", "/v1/sys/collect",
			"Submits a holder's key share for one ceremony; at the threshold it answers a ticket for that ceremony."),
		newSystemRoute[ceremony.CancelCollectRequest, ceremony.Collection](CancelCollect, "POST",
			"/v1/sys/collect/cancel",
			"Wipes the key shares that were collected for a ceremony."),
		newSystemRoute[noBody, noBody](OpenAPI, "GET", "/v1/openapi.json", "This document."),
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
