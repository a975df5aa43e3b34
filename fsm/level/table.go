package level

import "github.com/lockstep-kms/lockstep/fsm"

// Table lists every feature added since the first release, whose level is 1. The entries of a shipped release must
// never change. A later addition gets the next level, and fsm.NewestLevel is raised with it.
var Table = []*Feature{
	Levels,
	SessionTags,
	LongMacKeys,
	Rekeying,
	Votes,
	Replicas,
	Restores,
	Retirement,
	AccountAliases,
	MinVersions,
	AutoUnseal,
	UseCounts,
	Secrets,
	MovedKeys,
	ShortKeys,
	ShortBatches,
	SeenTime,
	RestoreFence,
	MergedMaterial,
	CollectedShares,
	UnsealPrograms,
	SignInSettings,
	ValueTombstones,
	Mounts,
	ImportedSecrets,
	LargeValues,
	AuthMounts,
	RevokedSessions,
	WaitingVersions,
	TransitKeys,
	Sites,
	KeyStores,
	VersionGaps,
	MountContents,
	KVVersion1,
	RequiredMounts,
	FollowingImports,
	Rejoins,
	BoundedStorage,
	Lineage,
	KMIP,
	RestoredBounds,
	RoleLogins,
	BuiltinPolicies,
	Ancestors,
	OpenItems,
	ForeignObjects,
	KMIPCertificates,
	Suspensions,
	ClaimTags,
	UndoValues,
	RestoredTokens,
	Approvals,
	SuspendedAccounts,
	LargePlaintexts,
	RotationQuota,
	BackupMarks,
	Discards,
	ChainAccounts,
	DeletionNotes,
	Bindings,
	StrictTags,
	AccessKeySessions,
	SealedCollections,
}

// These are the features of level 2.
var (
	// Levels is the record in which a cluster stores the level that it has taken.
	Levels = &Feature{Name: "Levels", Level: 2, Records: []fsm.Kind{fsm.KindLevel}}

	// SessionTags covers the session tags from OpenID Connect tokens, and transitive tags, which are passed on when one
	// role assumes another. Only transitive tags need a new field. Both kinds need the level, so that no node applies
	// only some of a token's tags.
	SessionTags = &Feature{Name: "Session tags from tokens and transitive session tags",
		Level: 2, Fields: []string{"auth.Session.Transitive"}}

	// LongMacKeys covers imported HMAC keys that are longer than their digest. Release 1 treats them as damaged.
	LongMacKeys = &Feature{Name: "Imported HMAC keys that are longer than their digest", Level: 2, Schemas: []string{"catalog.Material of HMAC keys"}}

	// Rekeying replaces the keyring while nodes are unsealed. Nodes of release 1 cannot switch to the new keys.
	Rekeying = &Feature{Name: "New key shares", Level: 2, Records: []fsm.Kind{fsm.KindRekey}}

	// Votes lets operators demote nodes. It needs a level because a leader of release 1 would give every node a vote
	// again.
	Votes = &Feature{Name: "Manual voter changes and leadership transfers", Level: 2,
		Fields: []string{"membership.Node.Demoted"}, Calls: []string{"replica.vote", "replica.lead"}}

	// Replicas are nodes without a vote. A leader of release 1 would give them a vote.
	Replicas = &Feature{Name: "Replicas", Level: 2, Fields: []string{"membership.Node.Replica"},
		Calls: []string{"replica.follow"}}

	// Restores replace the cluster's state with the state of a backup.
	Restores = &Feature{Name: "Backup restores", Level: 2, Records: []fsm.Kind{fsm.KindStaged, fsm.KindRestore}}

	// Retirement removes old keys from the keyring, once no record is encrypted under them.
	Retirement = &Feature{Name: "Retired keyring terms", Level: 2, Records: []fsm.Kind{fsm.KindOldestTerm}}

	// Secrets is the feature that Vault's clients know as KV.
	Secrets = &Feature{Name: "Secrets", Level: 2, Records: []fsm.Kind{fsm.KindSecret, fsm.KindSecretValue}}

	// MovedKeys are keys migrated from Vault, which record how Vault used their material.
	MovedKeys = &Feature{Name: "Keys migrated from Vault",
		Level: 2, Fields: []string{"kms.Material.Vault", "kms.VaultForm.Cipher", "kms.VaultForm.KDF"}}

	// ShortKeys are key records in the format of package compact, which release 1 cannot read.
	ShortKeys = &Feature{Name: "Compact key records", Level: 2, Schemas: []string{"kms.Key in the short form"}}

	// ShortBatches are log entries that omit a transaction's guards if they equal the previous transaction's.
	ShortBatches = &Feature{Name: "Shorter log entries", Level: 2, Commands: []fsm.CommandKind{fsm.CommandShortBatch}}

	// UseCounts are the daily counts of a key's uses. They are stored in the key's usage record.
	UseCounts = &Feature{Name: "Daily key usage counts",
		Level: 2, Fields: []string{"kms.Usage.Days", "kms.UseCount.Day", "kms.UseCount.Counter", "kms.UseCount.Uses"}}

	// AccountAliases are readable names for accounts. They add a field to the account's record.
	AccountAliases = &Feature{Name: "Account aliases", Level: 2, Fields: []string{"kms.Account.Alias"}}

	// MinVersions disable old versions of a key, which release 1 would keep using.
	MinVersions = &Feature{Name: "Minimum key versions",
		Level: 2, Fields: []string{"kms.Key.MinDecryption", "kms.Key.MinEncryption"}}

	// AutoUnseal adds the keys of the auto-unseal providers to the seal configuration. Release 1 rejects a
	// configuration that has them.
	AutoUnseal = &Feature{Name: "Auto-unseal keys",
		Level: 2, Calls: []string{"seal.held", "seal.peer.look", "seal.peer.apply", "seal.peer.prove"},
		Fields: []string{"seal.Config.Wrappers", "seal.Wrapper.Name", "seal.Wrapper.Made", "seal.Wrapper.Epoch", "seal.Wrapper.Key", "seal.Wrapper.Root"}}
)

// SeenTime adds the record of how much time the cluster has seen pass, and allows log time to be set back.
var SeenTime = &Feature{Name: "Waiting periods protected against clock errors", Level: fsm.ClockLevel,
	Schemas: []string{"fsm.Clock"}}

// Sites covers the sites of nodes, their revocation bounds, and the votes that a switchover or failover moves.
var Sites = &Feature{Name: "Sites", Level: fsm.FailoverLevel, Schemas: []string{"membership.Bound", "fsm.FailoverID"},
	Fields: []string{"membership.Node.Site", "membership.Node.Vote", "membership.Node.LeftBehind",
		"membership.Node.Fenced", "membership.retiredNode.Site", "membership.retiredNode.Fenced",
		"membership.retiredNode.LeftBehind", "auth.Session.NotAfter"},
	Calls: []string{"site.list", "site.bound", "site.switchover", "site.await", "site.survey", "site.pledge",
		"site.failover"}}

// Rejoins covers the record of what became of the states that were left behind, and the calls to their nodes.
var Rejoins = &Feature{Name: "Site rejoins", Level: 4,
	Fields: []string{"membership.Node.Former", "membership.Former.ID", "membership.Former.Site",
		"membership.Former.Settled", "membership.Former.GivenUp", "membership.Former.Merged", "membership.Reach.Epoch",
		"membership.Reach.Term", "membership.Reach.Index", "membership.Former.Restore", "membership.Former.Name",
		"kms.Identity.Changed"},
	Calls: []string{"rejoin.list", "rejoin.read", "rejoin.set_aside"}}

// RestoredBounds makes a restore into empty nodes bring the sites' bounds. Release 3 would compute another state.
var RestoredBounds = &Feature{Name: "Restored site revocation bounds", Level: fsm.RestoredBoundsLevel,
	Schemas: []string{"membership.Bound from a backup"}}

// RestoreFence is the record that blocks new key material while a restore saves the state that it will replace.
var RestoreFence = &Feature{Name: "Restores that pause key creation", Level: 3, Schemas: []string{"fsm.FenceID"}}

// MergedMaterial covers key versions that are merged in from a backup with another rotation history of the same key. An
// example is a backup of the state that a restore replaced.
var MergedMaterial = &Feature{Name: "Merged key versions", Level: 3,
	Fields: []string{"kms.Key.Merged"}}

// AuthMounts say which account and issuer the logins of Vault's clients at a path mean.
var AuthMounts = &Feature{Name: "Auth mounts", Level: 3, Records: []fsm.Kind{fsm.KindAuthMount}}

// RevokedSessions covers the revocation of single sessions, and the children that end with them.
var RevokedSessions = &Feature{Name: "Single-session revocations and child tokens", Level: 3,
	Records: []fsm.Kind{fsm.KindRevocations}, Fields: []string{"auth.Session.Parents", "auth.Session.Born"}}

// RoleLogins covers what a role from Vault needs for its logins.
var RoleLogins = &Feature{Name: "Secret IDs, renewable tokens and issuers without a URL", Level: 4,
	Records: []fsm.Kind{fsm.KindSecretID, fsm.KindStoredToken}, Schemas: []string{"kms.Provider without a URL"},
	Fields: []string{"auth.Session.Stored", "auth.Session.Counted", "kms.Identity.Logins",
		"kms.RoleLogins.RoleID", "kms.RoleLogins.SecretIDTTL", "kms.RoleLogins.SecretIDUses",
		"kms.RoleLogins.TokenTTL", "kms.RoleLogins.TokenMaxTTL", "kms.RoleLogins.TokenPeriodic",
		"kms.RoleLogins.TokenUses", "kms.RoleLogins.AnyAZP", "kms.RoleLogins.ClockLeeway"}}

// CollectedShares lets every node find the key shares that were submitted to another node.
var CollectedShares = &Feature{Name: "Key shares collected at any node", Level: 3, Calls: []string{"seal.collect"}}

// UnsealPrograms are the auto-unseal keys of the exec: provider, which release 2 cannot use.
var UnsealPrograms = &Feature{Name: "Auto-unseal programs", Level: 3, Schemas: []string{"seal.Wrapper of exec:"}}

// SignInSettings are the client secret and the scopes with which the console signs people in at a provider.
var SignInSettings = &Feature{Name: "Client secrets and scopes of identity providers", Level: 3, Fields: []string{
	"kms.Provider.ClientSecret", "kms.Provider.Scope"}}

// ValueTombstones makes the state drop the tombstones of secret values early when there are many.
var ValueTombstones = &Feature{Name: "Tombstone limits for secret versions", Level: fsm.ValueTombstonesLevel,
	Schemas: []string{"fsm.KindSecretValue with early drops"}}

// Mounts are the paths that are enabled for Vault's clients, and the aliases of the keys in them.
var Mounts = &Feature{Name: "Mounts", Level: 3, Records: []fsm.Kind{fsm.KindMount},
	Schemas: []string{"kms.Alias in a transit mount"}}

// MountContents are the scopes by which a change of a mount notices a concurrent new key or secret in it.
var MountContents = &Feature{Name: "Conflict checks on mount contents", Level: 4,
	Schemas: []string{"kms.Secret in the scopes of its folders", "kms.Alias in the scope of its mount"}}

// KVVersion1 marks the mounts that Vault's API serves as KV version 1.
var KVVersion1 = &Feature{Name: "KV version 1 mounts", Level: 4, Fields: []string{"kms.Mount.Version1"}}

// RequiredMounts is the setting that refuses writes to a mistyped mount. Release 3 would accept them.
var RequiredMounts = &Feature{Name: "Required mounts", Level: 4, Values: []string{"setting require_mounts"}}

// FollowingImports covers what tells the changes of a move's source from those that were made here.
var FollowingImports = &Feature{Name: "Incremental migrations from Vault",
	Level: 4, Fields: []string{"kms.Secret.Source",
		"kms.Secret.SettingsImported", "kms.SecretVersion.DeletedAtSource", "kms.SecretVersion.UndeletedHere",
		"kms.Transit.OwnMinimums"}}

// VersionGaps covers the numbers that versions skip in a new epoch, and what a merge must know of a secret's past.
// Release 3 would take the skipped numbers for versions, and destroy real ones under max_versions.
var VersionGaps = &Feature{Name: "Version numbers that are never reused", Level: fsm.EpochCountLevel,
	Schemas: []string{"fsm count of epochs"},
	Fields: []string{"kms.Material.Epoch", "kms.Secret.Gaps", "kms.Gap.First", "kms.Gap.Last", "kms.Secret.NameFreed",
		"kms.SecretVersion.Epoch", "kms.SecretVersion.MergedFrom", "kms.SecretVersion.DestroyedBy",
		"kms.SecretVersion.Undeleted", "kms.Secret.Ended"}}

// ImportedSecrets marks the versions of a secret that were copied from another system.
var ImportedSecrets = &Feature{Name: "Imported secrets", Level: 3, Fields: []string{"kms.SecretVersion.Imported"}}

// LargeValues are values of secrets that need larger records and log entries than release 2 reads.
var LargeValues = &Feature{Name: "Secrets above 32 KiB", Level: 3, Schemas: []string{"fsm.MaxValueBody"}}

// TransitKeys covers what keys can be at the Vault door beyond AWS's rules. Release 2 would sign with the newest
// version through every API.
var TransitKeys = &Feature{Name: "Vault key types, rotations and HMAC keys", Level: 3, Fields: []string{
	"kms.Key.Transit", "kms.Transit.Type", "kms.Transit.KeySize", "kms.Transit.Convergent", "kms.Key.Pinned",
	"kms.Rotation.Seconds", "catalog.Material.HMAC"},
	Schemas: []string{"kms.Key of an asymmetric or HMAC key with several versions"}}

// WaitingVersions are key versions that do not encrypt until other sites have them, and the settings for that.
var WaitingVersions = &Feature{Name: "Keys and secrets that wait for other sites", Level: 3, Fields: []string{
	"kms.Material.WaitingSince"}, Values: []string{"setting site_away_after", "setting acknowledge_sites"},
	Calls: []string{"site.arrivals", "site.stored"}}

// KeyStores covers external key stores and their keys.
var KeyStores = &Feature{Name: "External key stores", Level: 3, Records: []fsm.Kind{fsm.KindKeyStore},
	Fields: []string{"kms.Key.External", "kms.ExternalKey.Store", "kms.ExternalKey.ID"}}

// Lineage lets a merge tell which writes of another history the cluster never had.
var Lineage = &Feature{Name: "History divergence records", Level: fsm.LineageLevel, Schemas: []string{"fsm.Lineage"}}

// KMIP covers the objects of KMIP's clients, and the certificates of those.
var KMIP = &Feature{Name: "KMIP clients and objects", Level: 4, Records: []fsm.Kind{fsm.KindObject},
	Fields: []string{"kms.Identity.KMIP", "kms.KMIPClient.Scope", "kms.KMIPClient.Certificates",
		"kms.PinnedCertificate.SHA256", "kms.PinnedCertificate.Added", "kms.PinnedCertificate.Expires"}}

// BoundedStorage makes the state drop the bodies of tombstones, and tombstones of any kind when there are many.
var BoundedStorage = &Feature{Name: "Tombstone limits for all record types", Level: fsm.StorageLevel,
	Schemas: []string{"fsm tombstones with an owner, without a body, or dropped early"}}

// BuiltinPolicies are managed policies without a record. Release 3 would deny everything to whoever has one.
var BuiltinPolicies = &Feature{Name: "Built-in policies", Level: 4,
	Schemas: []string{"kms.Identity and auth.Session that name a built-in policy"}}

// Ancestors are the versions that records had before a failover or recovery, which a rejoin compares both sides with.
var Ancestors = &Feature{Name: "Three-way merges", Level: fsm.AncestorLevel, Records: []fsm.Kind{fsm.KindAncestor}}

// OpenItems are the changes that a rejoin did not apply.
var OpenItems = &Feature{Name: "Open items", Level: 5, Records: []fsm.Kind{fsm.KindOpenItem},
	Fields: []string{"membership.Former.Compared"}}

// ForeignObjects covers the KMIP objects that release 4 cannot serve, and Encrypt, whose results it cannot decrypt.
var ForeignObjects = &Feature{Name: "KMIP encryption, opaque objects and imported IDs", Level: 5,
	Fields: []string{"kms.Object.ImportedID"}, Schemas: []string{"kms.Object that is opaque or no raw AES key"}}

// Suspensions covers the origins of sessions, the creators of credentials, and the records of suspended identities.
var Suspensions = &Feature{Name: "Suspensions and session origins", Level: 5, Records: []fsm.Kind{fsm.KindSuspension},
	Fields: []string{"auth.Session.Origin", "auth.Session.Links", "auth.Origin.Account", "auth.Origin.ID",
		"auth.Origin.Name", "auth.Origin.Issuer", "auth.Link.Record", "auth.Link.Generation",
		"kms.Credential.CreatedBy", "kms.SecretID.CreatedBy", "kms.PinnedCertificate.CreatedBy"}}

// UndoValues marks the values that a KV version 1 mount leaves behind.
var UndoValues = &Feature{Name: "KV version 1 undo values", Level: 5,
	Fields: []string{"kms.SecretVersion.UndoOnly", "kms.Mount.Version1Since"}}

// KMIPCertificates covers certificates with any subject, which release 4 would refuse, and the history of their use.
var KMIPCertificates = &Feature{Name: "KMIP certificates with any subject", Level: 5,
	Fields: []string{"kms.KMIPClient.Revoked"}, Schemas: []string{"kms.Usage of a KMIP client"}}

// ClaimTags are the session tags that a role takes from the claims of a token.
var ClaimTags = &Feature{Name: "Claim tags", Level: 5, Fields: []string{"kms.Identity.ClaimTags"}}

// RestoredTokens is the record by which stored tokens stay valid after a restore. Release 4 would refuse them.
var RestoredTokens = &Feature{Name: "Tokens that survive a restore", Level: 5,
	Schemas: []string{"fsm.KindRestore for tokens"}}

// Approvals covers the approvers and the pending requests. Release 4 would destroy without asking them.
var Approvals = &Feature{Name: "Approvals", Level: 5, Records: []fsm.Kind{fsm.KindApprovers, fsm.KindApproval}}

// SuspendedAccounts are accounts that an operator has stopped reversibly.
var SuspendedAccounts = &Feature{Name: "Suspended accounts", Level: 5, Fields: []string{"kms.Account.Suspended"}}

// LargePlaintexts are those above 64 KiB, or above 4,096 bytes by default. Release 5 refuses their ciphertexts.
var LargePlaintexts = &Feature{Name: "Large plaintexts", Level: 6, Schemas: []string{"kms.MaxPlaintext"}}

// RotationQuota makes a key's record count only rotations through the AWS API. Release 5 reports that count as all.
var RotationQuota = &Feature{Name: "Separate AWS rotation quotas", Level: 6,
	Schemas: []string{"kms.Key.OnDemand without other APIs"}}

// BackupMarks is the record of the backups that are ahead of the cluster, and of those that were merged.
var BackupMarks = &Feature{Name: "Replicated backup marks", Level: 6, Schemas: []string{"fsm.KindRestore for backups"}}

// Discards are the rekeys that drop the old keyring at once.
var Discards = &Feature{Name: "Rekeys that discard the old keyring", Level: fsm.DiscardLevel,
	Schemas: []string{"fsm.Discard", "fsm tombstones that are re-encrypted"}}

// ChainAccounts are the accounts that a role chain has passed through. Release 5 refuses a token that lists them.
var ChainAccounts = &Feature{Name: "Accounts in role chains", Level: 6, Fields: []string{"auth.Session.Via"}}

// DeletionNotes say who scheduled a deletion, and who rejected it. Release 5 would ignore the rejection.
var DeletionNotes = &Feature{Name: "Requesters and rejections of deletions", Level: 6,
	Fields: []string{"kms.Key.Note", "kms.Object.Note", "kms.DeletionNote.Requester", "kms.DeletionNote.Name",
		"kms.DeletionNote.RejectedBy"}}

// Bindings tie an Allow or a grant to one holder of a name. Release 9 would let it pass to the next one.
var Bindings = &Feature{Name: "Unique IDs of deleted principals", Level: 10,
	Fields: []string{"kms.Policy.Bindings", "kms.Grant.Bindings", "kms.Identity.Bindings", "kms.Identity.Predecessor",
		"kms.Suspension.FirstID", "kms.Suspension.LastID"},
	Values: []string{"unique IDs as principals"}}

// StrictTags marks the trust policies that refuse a token whose session tags they do not allow.
var StrictTags = &Feature{Name: "Refusals of session tags", Level: 10, Fields: []string{"kms.Identity.StrictTags"}}

// AccessKeySessions are the results of AppRole logins with access keys at every mount. They store nothing, but wait
// for the level so that all nodes change together, and operators can first prepare their clients.
var AccessKeySessions = &Feature{Name: "Sessions for AppRole logins with access keys", Level: 10}

// SealedCollections makes nodes encrypt collected key shares with the keyring, which a copy of a disk cannot use.
var SealedCollections = &Feature{Name: "Encrypted share collections", Level: 10, Schemas: []string{"seal.collect 2"}}
