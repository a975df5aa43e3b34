package kms

import "strings"

// TransitAlias returns the alias of the key that Vault's clients know by a name. Their names may have dots but no slashes, and
// aliases slashes but no dots, so one stands for the other.
func TransitAlias(name string) string { return AliasPrefix + strings.ReplaceAll(name, ".", "/") }

// TransitName is the inverse of TransitAlias.
func TransitName(alias string) string {
	return strings.ReplaceAll(strings.TrimPrefix(alias, AliasPrefix), "/", ".")
}

// Tags for the settings of a transit key that only Vault's door obeys. They are on if their value is "true".
const (
	TagDerived         = "vault:derived"          // every use needs a context
	TagDeletionAllowed = "vault:deletion_allowed" // DELETE may schedule the key's deletion
)

// Derived reports whether Vault's door demands a context with every use of the key.
func (k *Key) Derived() bool {
	return k.Tags[TagDerived] == "true" || k.Moved() && k.Materials[0].Vault.KDF != ""
}
