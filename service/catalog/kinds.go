package catalog

import (
	"cmp"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
)

const never = "never"

// kinds has a row for every kind of record. Records are indexed in this order, so a kind may depend on earlier ones.
// Key policies are the last to be indexed, because most are read together with their keys.
var kinds = []*Kind{
	encrypted(Kind{
		ID:    fsm.KindAccount,
		Merge: Merge{Adds: "with its keys or secrets"},
		Limit: Limit{Few: "only operators create accounts"},
	}, body[kms.Account]{
		put:     (*builder).putAccount,
		drop:    (*builder).dropAccount,
		name:    func(r *kms.Account) (_, _ string) { return "account", r.ID },
		lost:    lostIfMissing[kms.Account],
		revived: describeAccountRevival,
		warn:    describeAccountReversion,
	}),
	encrypted(Kind{
		ID:    fsm.KindIdentity,
		Merge: Merge{Adds: "the root of an added account"},
		Limit: Limit{Cap: limits.Users},
	}, body[kms.Identity]{
		put:     (*builder).putIdentity,
		drop:    (*builder).dropIdentity,
		name:    func(r *kms.Identity) (_, _ string) { return cmp.Or(r.Type, "identity"), cmp.Or(r.Name, r.Account) },
		lost:    describeIdentityLoss,
		revived: describeIdentityRevival,
	}),
	encrypted(Kind{
		ID:    fsm.KindCredential,
		Merge: Merge{Adds: "the active ones of an added root"},
		Limit: Limit{Cap: limits.AccessKeys},
	}, body[kms.Credential]{
		put:     (*builder).putCredential,
		drop:    (*builder).dropCredential,
		name:    func(r *kms.Credential) (_, _ string) { return "access key", r.AccessKeyID },
		lost:    lostIfMissing[kms.Credential],
		revived: describeCredentialRevival,
		warn:    describeCredentialReversion,
	}),
	encrypted(Kind{
		ID:    fsm.KindManagedPolicy,
		Merge: Merge{Adds: never},
		Limit: Limit{Cap: limits.Policies},
	}, body[kms.ManagedPolicy]{
		put:     (*builder).putManagedPolicy,
		drop:    (*builder).dropManagedPolicy,
		name:    func(r *kms.ManagedPolicy) (_, _ string) { return "policy", r.Name },
		lost:    lostIfMissing[kms.ManagedPolicy],
		revived: revivedAs[kms.ManagedPolicy](asItWas),
	}),
	encrypted(Kind{
		ID:    fsm.KindProvider,
		Merge: Merge{Adds: never},
		Limit: Limit{Cap: limits.Providers},
	}, body[kms.Provider]{
		put:     (*builder).putProvider,
		drop:    (*builder).dropProvider,
		name:    func(r *kms.Provider) (_, _ string) { return "identity provider", r.Name },
		lost:    lostIfMissing[kms.Provider],
		revived: revivedAs[kms.Provider](asItWas),
	}),
	encrypted(Kind{
		ID:    fsm.KindKeyStore,
		Merge: Merge{Adds: "with its keys"},
		Limit: Limit{Cap: limits.KeyStores},
	}, body[kms.KeyStore]{
		put:     (*builder).putStore,
		drop:    (*builder).dropStore,
		name:    func(r *kms.KeyStore) (_, _ string) { return "key store", r.ID },
		lost:    lostIfMissing[kms.KeyStore],
		revived: describeStoreRevival,
	}),
	encrypted(Kind{
		ID:    fsm.KindKey,
		Merge: Merge{Adds: "unless it was deleted here and is not named"},
		Limit: Limit{CountedIn: kms.OpCreateKey, FewTombstones: "a key counts for the week that it waits"},
	}, body[kms.Key]{
		check:   checkKey,
		put:     (*builder).putKey,
		drop:    (*builder).dropKeyRecord,
		name:    func(r *kms.Key) (_, _ string) { return "key", r.ID },
		lost:    describeKeyLoss,
		revived: describeKeyRevival,
		warn:    describeKeyReversion,
	}),
	encrypted(Kind{
		ID:    fsm.KindAlias,
		Merge: Merge{Adds: "with its key"},
		Limit: Limit{CountedIn: kms.OpCreateAlias},
	}, body[kms.Alias]{
		foundByName: true,
		put:         (*builder).putAlias,
		drop:        (*builder).dropAliasRecord,
		name:        func(r *kms.Alias) (_, _ string) { return "alias", r.Name },
		lost:        lostIfMissing[kms.Alias],
		revived:     describeAliasRevival,
	}),
	encrypted(Kind{
		ID:    fsm.KindGrant,
		Merge: Merge{Adds: "with its key, only in a rejoin"},
		Limit: Limit{CountedIn: kms.OpCreateGrant},
	}, body[kms.Grant]{
		check:   checkGrant,
		put:     (*builder).putGrant,
		drop:    (*builder).dropGrant,
		name:    func(r *kms.Grant) (_, _ string) { return "grant", r.ID },
		lost:    lostIfMissing[kms.Grant],
		revived: revivedAs[kms.Grant](""),
	}),
	encrypted(Kind{
		ID:    fsm.KindSecret,
		Merge: Merge{Adds: "unless it was deleted here and is not named"},
		Limit: Limit{CountedIn: kms.OpPutSecret},
	}, body[kms.Secret]{
		foundByName: true,
		put:         (*builder).putSecret,
		drop:        (*builder).dropSecret,
		name:        func(r *kms.Secret) (_, _ string) { return "secret", r.Name },
		lost:        describeSecretLoss,
		revived:     describeSecretRevival,
	}),
	encrypted(Kind{ID: fsm.KindObject,
		Merge: Merge{Adds: "unless it was deleted here and is not named"},
		Limit: Limit{CountedIn: kms.OpCreateObject},
	}, body[kms.Object]{
		put:     (*builder).putObject,
		drop:    (*builder).dropObject,
		name:    func(r *kms.Object) (_, _ string) { return "KMIP object", r.Scope + "/" + r.ID },
		lost:    describeObjectLoss,
		revived: describeObjectRevival,
	}),
	encrypted(Kind{
		ID:    fsm.KindSetting,
		Merge: Merge{Adds: never},
		Limit: Limit{Few: "one for each setting"},
	}, body[kms.Setting]{
		put:     (*builder).putSetting,
		drop:    (*builder).dropSetting,
		name:    func(r *kms.Setting) (_, _ string) { return "setting", r.Name },
		revived: describeSettingRevival,
		warn:    describeSettingReversion,
	}),
	encrypted(Kind{
		ID:    fsm.KindMount,
		Merge: Merge{Adds: "unless it was deleted here and is not named"},
		Limit: Limit{Cap: limits.Mounts},
	}, body[kms.Mount]{
		foundByName: true,
		put:         (*builder).putMount,
		drop:        (*builder).dropMount,
		name:        func(r *kms.Mount) (_, _ string) { return "mount", r.Path },
		lost:        lostIfMissing[kms.Mount],
		revived:     revivedAs[kms.Mount]("has its earlier settings again"),
	}),
	encrypted(Kind{
		ID:    fsm.KindPolicy,
		Merge: Merge{Adds: "with its key"},
		Limit: Limit{CountedIn: kms.OpPutKeyPolicy},
	}, body[kms.Policy]{
		foundByName: true,
		put:         (*builder).putPolicy,
		drop:        (*builder).dropPolicy,
		name:        func(r *kms.Policy) (_, _ string) { return "policy of key", r.KeyID },
		revived:     revivedAs[kms.Policy](asItWas),
	}),

	// These are read on demand.
	encrypted(Kind{
		ID:    fsm.KindAuthMount,
		Merge: Merge{Adds: never},
		Limit: Limit{Cap: limits.AuthMounts},
	}, body[kms.AuthMount]{
		name:    func(r *kms.AuthMount) (_, _ string) { return "auth mount", r.Path },
		lost:    lostIfMissing[kms.AuthMount],
		revived: revivedAs[kms.AuthMount](asItWas),
	}),
	encrypted(Kind{
		ID:    fsm.KindSecretID,
		Merge: Merge{Adds: never},
		Limit: Limit{Cap: limits.RoleSecretIDs},
	}, body[kms.SecretID]{
		name:    func(r *kms.SecretID) (_, _ string) { return "secret id", r.Role + " " + r.Accessor },
		lost:    describeMissingSecretID(notInBackup),
		revived: describeMissingSecretID(existsAgain),
		warn:    describeSecretIDReversion,
	}),
	encrypted(Kind{
		ID:    fsm.KindSuspension,
		Merge: Merge{Adds: "by repeating them"},
		Limit: Limit{Cap: limits.Suspensions},
	}, body[kms.Suspension]{
		name: func(r *kms.Suspension) (_, _ string) { return "suspension of", SuspendedName(r) },
		lost: describeSuspensionLoss,
		warn: describeSuspensionReversion,
	}),
	encrypted(Kind{
		ID:         fsm.KindStoredToken,
		Unreported: "package backup compares their validity",
		Merge:      Merge{Adds: never},
		Limit:      Limit{Cap: limits.RoleTokens},
	}, body[kms.StoredToken]{}),
	encrypted(Kind{
		ID:         fsm.KindMaterial,
		Unreported: "its key's record lists it",
		Merge:      Merge{Adds: "with its version", Uncompared: "its key's record says whether it was deleted"},
		Limit:      Limit{CountedIn: kms.OpRotateKeyOnDemand},
	}, body[Material]{}),
	encrypted(Kind{
		ID:         fsm.KindSecretValue,
		Unreported: "its secret's record lists it",
		Merge:      Merge{Adds: "with its version", Uncompared: "its secret's record says whether it was deleted"},
		Limit:      Limit{CountedIn: kms.OpPutSecret, FewTombstones: "see TestValueTombstonesAreBounded"},
	}, body[kms.SecretValue]{}),
	encrypted(Kind{
		ID:         fsm.KindRevocations,
		Unreported: "a restore ends all sealed sessions",
		Merge:      Merge{Adds: "by repeating them"},
		Limit:      Limit{Cap: limits.Revocations},
	}, body[kms.Revocations]{
		check: checkRevocations,
	}),
	encrypted(Kind{
		ID:         fsm.KindUsage,
		Unreported: "nobody decides it",
		Merge:      Merge{Adds: never, Uncompared: "nobody decides it"},
		Limit:      Limit{Few: "one for each key, access key, KMIP object and KMIP client"},
	}, body[kms.Usage]{}),
	encrypted(Kind{
		ID:         fsm.KindAuditAnchor,
		Unreported: "it permits nothing",
		Merge:      Merge{Adds: never, Uncompared: "it permits nothing"},
		Limit:      Limit{Few: "one for each incarnation of a node"},
	}, body[kms.AuditAnchor]{
		check: checkAnchor,
	}),
	encrypted(Kind{
		ID:         fsm.KindRekey,
		Unreported: "a restore drops it",
		Merge:      Merge{Adds: never, Uncompared: "a finished rekey shows in the seal configuration"},
		Limit:      Limit{Few: "one", FewTombstones: "one"},
	}, body[kms.Rekey]{}),
	encrypted(Kind{
		ID:    fsm.KindOpenItem,
		Merge: Merge{Adds: never, Uncompared: "if a failover loses a rejoin, that rejoin is repeated"},
		Limit: Limit{Few: "only a rejoin adds them"},
	}, body[kms.OpenItem]{
		name: func(r *kms.OpenItem) (_, _ string) { return "open item", r.What + " " + r.Name },
		lost: lostIfMissing[kms.OpenItem],
	}),
	encrypted(Kind{
		ID:         fsm.KindApproval,
		Unreported: "a restore drops it",
		Merge:      Merge{Adds: never, Uncompared: "it is valid in one epoch only"},
		Limit:      Limit{Cap: limits.AccountApprovals},
	}, body[kms.Approval]{}),

	// These are in clear text, and other packages read them.
	{
		ID:         fsm.KindSealConfig,
		Unreported: "package backup compares the sets of shares",
		Merge:      Merge{Adds: never},
		Limit:      Limit{Few: "one", FewTombstones: "one"},
	},
	{
		ID:         fsm.KindNode,
		Unreported: "a restore keeps the members",
		Merge:      Merge{Adds: never},
		Limit:      Limit{Cap: limits.Members, FewTombstones: "never deleted"},
	},
	{
		ID:         fsm.KindApprovers,
		Unreported: "package backup reports the setting",
		Merge:      Merge{Adds: never},
		Limit:      Limit{Few: "one", FewTombstones: "one"},
	},
	{
		ID:         fsm.KindLevel,
		Unreported: "it permits nothing",
		Merge:      Merge{Adds: never, Uncompared: "it permits nothing"},
		Limit:      Limit{Few: "one for each level", FewTombstones: "never deleted"},
	},
	{
		ID:         fsm.KindStaged,
		Unreported: "it is the upload itself",
		Merge:      Merge{Adds: never, Uncompared: "it permits nothing"},
		Limit:      Limit{Few: "only operators stage backups"},
	},
	{
		ID:         fsm.KindRestore,
		Unreported: "the restore writes it",
		Merge:      Merge{Adds: never, Uncompared: "it permits nothing"},
		Limit:      Limit{Few: "fixed ids", FewTombstones: "fixed ids"},
	},
	{
		ID:         fsm.KindAncestor,
		Unreported: "it permits nothing",
		Merge:      Merge{Adds: never, Uncompared: "it permits nothing"},
		Limit:      Limit{Few: "one for each record that existed at a failover", FewTombstones: "one"},
	},
	{
		ID:         fsm.KindOldestTerm,
		Unreported: "it follows from the seal configuration",
		Merge:      Merge{Adds: never, Uncompared: "it follows from a rekey"},
		Limit:      Limit{Few: "one", FewTombstones: "one"},
	},
}
