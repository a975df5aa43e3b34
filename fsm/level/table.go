package level

import "github.com/lockstep-kms/lockstep/fsm"

// Table is everything that was added since the first release, whose level is 1. What a release has shipped with is never
// changed; what is added after that gets the next level, and fsm.NewestLevel rises with it.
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
}

// Level 2.
var (
	// Levels is how a cluster says that it has taken a level: the first sign of one.
	Levels = &Feature{Name: "Levels", Level: 2, Records: []fsm.Kind{fsm.KindLevel}}

	// SessionTags are those that tokens of OpenID Connect issuers ask for, and those that go on through role chaining. Only the
	// latter need a field; before it nobody honours a part of what a token says.
	SessionTags = &Feature{Name: "Session tags of tokens and transitive session tags", Level: 2, Fields: []string{"auth.Session.Transitive"}}

	// LongMacKeys have stored material that release 1 takes for damaged.
	LongMacKeys = &Feature{Name: "Imported HMAC keys that are longer than their digest", Level: 2, Schemas: []string{"catalog.Material of HMAC keys"}}

	// Rekeying changes the keys of nodes while they are unsealed, which those of release 1 do not follow.
	Rekeying = &Feature{Name: "New key shares", Level: 2, Records: []fsm.Kind{fsm.KindRekey}}

	// Votes stay with an operator's word only while no leader of release 1 gives every node one.
	Votes = &Feature{Name: "Votes and leadership that operators move", Level: 2, Fields: []string{"membership.Node.Demoted"}, Calls: []string{"replica.vote", "replica.lead"}}

	// Replicas stay without a vote for the same reason.
	Replicas = &Feature{Name: "Replicas", Level: 2, Fields: []string{"membership.Node.Replica"}, Calls: []string{"replica.follow"}}

	// Restores put the state of a backup in the place of the cluster's.
	Restores = &Feature{Name: "Restores of backups", Level: 2, Records: []fsm.Kind{fsm.KindStaged, fsm.KindRestore}}

	// Retirement is that old keyring terms go, and what is sealed under them with them.
	Retirement = &Feature{Name: "Retired keyring terms", Level: 2, Records: []fsm.Kind{fsm.KindOldestTerm}}

	// Secrets are what Vault's clients know as KV.
	Secrets = &Feature{Name: "Secrets", Level: 2, Records: []fsm.Kind{fsm.KindSecret, fsm.KindSecretValue}}

	// MovedKeys remember how Vault used their material.
	MovedKeys = &Feature{Name: "Keys moved from Vault", Level: 2, Fields: []string{"kms.Material.Vault", "kms.VaultForm.Cipher", "kms.VaultForm.KDF"}}

	// ShortKeys are stored in the form of package short, which release 1 cannot read.
	ShortKeys = &Feature{Name: "Shorter records of keys", Level: 2, Schemas: []string{"kms.Key in the short form"}}

	// ShortBatches are log entries that do not repeat guards.
	ShortBatches = &Feature{Name: "Shorter log entries", Level: 2, Commands: []fsm.CommandKind{fsm.CommandShortBatch}}

	// UseCounts are stored with the last uses of a key.
	UseCounts = &Feature{Name: "Uses of keys by day", Level: 2, Fields: []string{"kms.Usage.Days", "kms.UseCount.Day", "kms.UseCount.Counter", "kms.UseCount.Uses"}}

	// AccountAliases are stored with the account.
	AccountAliases = &Feature{Name: "Aliases of accounts", Level: 2, Fields: []string{"kms.Account.Alias"}}

	// MinVersions disable old versions of a key, which release 1 would go on using.
	MinVersions = &Feature{Name: "Minimum versions of keys", Level: 2, Fields: []string{"kms.Key.MinDecryption", "kms.Key.MinEncryption"}}

	// AutoUnseal has keys of providers in the seal configuration, which release 1 refuses then.
	AutoUnseal = &Feature{Name: "Nodes that unseal by themselves", Level: 2, Calls: []string{"seal.held", "seal.peer.look", "seal.peer.apply", "seal.peer.prove"},
		Fields: []string{"seal.Config.Wrappers", "seal.Wrapper.Name", "seal.Wrapper.Made", "seal.Wrapper.Epoch", "seal.Wrapper.Key", "seal.Wrapper.Root"}}
)

// SeenTime is the record of the time that the cluster has seen pass, and that log time can be set back.
var SeenTime = &Feature{Name: "Waiting periods that outlast wrong clocks", Level: fsm.ClockLevel,
	Schemas: []string{"fsm.Clock"}}

// RestoreFence is the record that stops new key material while the state before a restore is being saved.
var RestoreFence = &Feature{Name: "Restores that pause new keys", Level: 3, Schemas: []string{"fsm.FenceID"}}

// MergedMaterial is what a key keeps of another history that has rotated it differently.
var MergedMaterial = &Feature{Name: "Key versions merged from another history", Level: 3,
	Fields: []string{"kms.Key.Merged"}}

// CollectedShares is that every node finds the key shares that were submitted at another one.
var CollectedShares = &Feature{Name: "Key shares collected at any node", Level: 3, Calls: []string{"seal.collect"}}
