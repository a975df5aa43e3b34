package level

// Table lists every feature above Floor. The entries of a shipped release must never change. A later addition gets the
// next level, and fsm.NewestLevel is raised with it.
var Table = []*Feature{
	Bindings,
	StrictTags,
	AccessKeySessions,
	SealedCollections,
}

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
