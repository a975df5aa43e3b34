package kms

import "strings"

// TransitAlias returns the alias that corresponds to a Vault transit key name. Transit names allow dots but not
// slashes, and aliases allow slashes but not dots, so each dot becomes a slash.
func TransitAlias(name string) string { return AliasPrefix + strings.ReplaceAll(name, ".", "/") }

// TransitName is the inverse of TransitAlias. For an alias of another mount, it returns the name within that mount.
func TransitName(alias string) string {
	_, name := SplitMountedAlias(alias)
	return name
}

// These tags hold the settings of a transit key that only the Vault door enforces. A setting is on if its tag has the
// value "true".
const (
	TagDerived         = "vault:derived"          // every use of the key needs Vault's context parameter
	TagDeletionAllowed = "vault:deletion_allowed" // Vault clients may schedule the key's deletion
)

// Derived reports whether the Vault door requires Vault's context parameter for every use of the key.
func (k *Key) Derived() bool {
	return k.Tags[TagDerived] == "true" || k.Moved() && k.Materials[0].Vault.KDF != ""
}

// MaxKeyVersions is the maximum number of versions of one key. The key's record lists all of them.
const MaxKeyVersions = 1000

// Transit holds what Vault's clients know about a key beyond its spec and usage.
type Transit struct {
	Type       string `cbor:"1,keyasint,omitempty"` // the type with which the key was created, here or in Vault
	KeySize    int    `cbor:"2,keyasint,omitempty"` // key_size of an HMAC key, in bytes
	Convergent bool   `cbor:"3,keyasint,omitempty"` // Vault encrypted equal plaintexts to equal ciphertexts
	// OwnMinimums says that the minimum versions of a moved key were set here, so that they no longer follow Vault.
	OwnMinimums bool `cbor:"4,keyasint,omitempty"`
}

// PinnedVersion returns the version of an asymmetric or HMAC key that every API but Vault's uses. It is the first
// version that the key had in the cluster, because those APIs promise that such a key never changes.
func (k *Key) PinnedVersion() uint32 {
	switch {
	case k.Pinned != 0:
		return k.Pinned
	case k.Moved():
		return k.Materials[0].Version
	}
	return 1
}

// ServesAtVaultDoor reports whether Vault's API may use the key for a purpose. There every key makes HMACs, and an RSA
// key that was made for Vault's clients or moved from Vault at level 3 both signs and decrypts.
func (k *Key) ServesAtVaultDoor(usage KeyUsage) bool {
	if usage == k.Usage || usage == GenerateVerifyMac {
		return true
	}
	return k.Spec.IsRSA() && k.Transit != nil && k.Transit.Type != "" &&
		(usage == SignVerify || usage == EncryptDecrypt)
}

// IsRSA reports whether s is a spec of RSA keys.
func (s KeySpec) IsRSA() bool { return s == RSA2048 || s == RSA3072 || s == RSA4096 }
