// Package recordid derives the IDs of records and scopes from the names of objects. A scope is a set of records that a
// transaction can count or check for changes, such as the aliases of one key. The IDs are stored, so the labels used to
// derive them must never change.
package recordid

import (
	"encoding/hex"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
)

// IDs computes the IDs of records and of scopes (sets of records). An ID is an HMAC of the object's names under the
// barrier's index key, so it reveals nothing to anyone who lacks that key. Equal names give equal IDs, which keeps
// names unique.
//
// Once the node is sealed and the barrier's keys are wiped, all IDs are the same. No record can be encrypted then.
type IDs struct{ barrier *seal.Barrier }

// New returns an IDs that computes its HMACs with the index key of b.
func New(b *seal.Barrier) IDs { return IDs{b} }

func (i IDs) ref(kind fsm.Kind, label string, parts ...string) fsm.Ref {
	id := i.barrier.NameID(label, parts...)
	return fsm.Ref{Kind: kind, ID: fsm.ID(id[:])}
}

// Account returns the reference to an account's record.
func (i IDs) Account(account string) fsm.Ref { return i.ref(fsm.KindAccount, "account", account) }

// Identity returns the reference to an identity's record. The parameter key is the identity's lookup name, as returned
// by kms.IdentityKey.
func (i IDs) Identity(account, key string) fsm.Ref {
	if key == "" { // the account's root user
		key = account
	}
	return i.ref(fsm.KindIdentity, "identity", account, key)
}

// ManagedPolicy returns the reference to a managed policy's record. The name is case-insensitive.
func (i IDs) ManagedPolicy(account, name string) fsm.Ref {
	return i.ref(fsm.KindManagedPolicy, "managed policy", account, strings.ToLower(name))
}

// Provider returns the reference to the record of an identity provider of the given kind.
func (i IDs) Provider(account, kind, name string) fsm.Ref {
	return i.ref(fsm.KindProvider, "provider", account, kind, name)
}

// AuthMount returns the reference to the record of the auth mount with the given path.
func (i IDs) AuthMount(path string) fsm.Ref { return i.ref(fsm.KindAuthMount, "auth mount", path) }

// AuthMounts returns the ID of the set of all auth mounts.
func (i IDs) AuthMounts() fsm.ScopeID { return i.scope("auth mounts") }

// Revocations returns the reference to one of an account's lists of revoked sessions.
func (i IDs) Revocations(account string, list uint8) fsm.Ref {
	return i.ref(fsm.KindRevocations, "revocations", account, strconv.Itoa(int(list)))
}

// SecretID returns the reference to the record of a role's secret id. The ids of one role have a common prefix, which
// is the id for the accessor "", so they are listed without an index.
func (i IDs) SecretID(account, roleID, accessor string) fsm.Ref {
	prefix := i.barrier.NameID("secret id", account, roleID)
	return fsm.Ref{Kind: fsm.KindSecretID, ID: fsm.ID(string(prefix[:16]) + accessor)}
}

// StoredToken returns the reference to the record of a stored session.
func (i IDs) StoredToken(accessKeyID string) fsm.Ref {
	return i.ref(fsm.KindStoredToken, "stored token", accessKeyID)
}

// Suspension returns the reference to the record of a suspended name; see kms.Suspension. Sessions carry the ID, so it
// is short.
func (i IDs) Suspension(account, issuer, name string) fsm.Ref {
	if strings.HasPrefix(issuer, "auth/") { // A secret ID may log in at several mounts.
		issuer = "auth/"
	}
	ref := i.ref(fsm.KindSuspension, "suspension", account, issuer, name)
	ref.ID = ref.ID[:16]
	return ref
}

// Approval returns the reference to the record of an approval request.
func (i IDs) Approval(parts ...string) fsm.Ref { return i.ref(fsm.KindApproval, "approval", parts...) }

// ApprovalsOf returns the IDs of the sets of a caller's and of its account's approval requests.
func (i IDs) ApprovalsOf(account, caller string) []fsm.ScopeID {
	return []fsm.ScopeID{i.scope("approvals", account, caller), i.scope("approvals", account)}
}

// SuspensionsOf returns the ID of the set of an account's suspensions.
func (i IDs) SuspensionsOf(account string) fsm.ScopeID { return i.scope("suspensions", account) }

// LoginsOf returns the IDs of the sets of a role's and of its account's secret ids, or stored tokens.
func (i IDs) LoginsOf(kind fsm.Kind, account, roleID string) []fsm.ScopeID {
	number := strconv.Itoa(int(kind))
	return []fsm.ScopeID{i.scope("logins", number, account, roleID), i.scope("logins", number, account)}
}

// Credential returns the reference to an access key's record.
func (i IDs) Credential(accessKeyID string) fsm.Ref {
	return i.ref(fsm.KindCredential, "credential", accessKeyID)
}

// Key returns the reference to a key's record. The keyID must be the full key ID.
func (i IDs) Key(s kms.Scope, keyID string) fsm.Ref {
	return i.ref(fsm.KindKey, "key", s.Account, s.Region, keyID)
}

// Policy returns the reference to the record of a key's policy.
func (i IDs) Policy(s kms.Scope, keyID string) fsm.Ref {
	return i.ref(fsm.KindPolicy, "policy", s.Account, s.Region, keyID)
}

// Alias returns the reference to an alias's record. The name includes the "alias/" prefix.
func (i IDs) Alias(s kms.Scope, name string) fsm.Ref {
	return i.ref(fsm.KindAlias, "alias", s.Account, s.Region, name)
}

// Grant returns the reference to a grant's record. The parameter unique is the grant ID if the grant has no name. For a
// named grant, it is a digest of the name and the parameters, so that repeated requests create only one grant.
func (i IDs) Grant(s kms.Scope, keyID, unique string) fsm.Ref {
	return i.ref(fsm.KindGrant, "grant", s.Account, s.Region, keyID, unique)
}

// AuditAnchor returns the reference to the record that holds a node's audit key and the latest head of its audit trail.
func (i IDs) AuditAnchor(node string) fsm.Ref {
	return i.ref(fsm.KindAuditAnchor, "audit anchor", node)
}

// Rekey returns the reference to the record that describes the new key shares of an unfinished rekey.
func (i IDs) Rekey() fsm.Ref { return i.ref(fsm.KindRekey, "rekey") }

// Usage returns the reference to a key's usage record.
func (i IDs) Usage(s kms.Scope, keyID string) fsm.Ref {
	return i.ref(fsm.KindUsage, "usage", s.Account, s.Region, keyID)
}

// AccessKeyUsage returns the reference to an access key's usage record.
func (i IDs) AccessKeyUsage(account, accessKeyID string) fsm.Ref {
	return i.ref(fsm.KindUsage, "access key usage", account, accessKeyID)
}

// ClientUsage returns the reference to the usage record of a KMIP client's certificates.
func (i IDs) ClientUsage(account, identityID string) fsm.Ref {
	return i.ref(fsm.KindUsage, "KMIP client usage", account, identityID)
}

// Setting returns the reference to a setting's record.
func (i IDs) Setting(name string) fsm.Ref { return i.ref(fsm.KindSetting, "setting", name) }

// Material returns the reference to the record of the key material with the given ID of 64 hex digits. If materialID is
// empty or not hexadecimal, there is no record and the reference has an empty ID.
func (IDs) Material(materialID string) fsm.Ref {
	raw, err := hex.DecodeString(materialID)
	if err != nil {
		raw = nil
	}
	return fsm.Ref{Kind: fsm.KindMaterial, ID: fsm.ID(raw)}
}

func (i IDs) scope(parts ...string) fsm.ScopeID {
	id := i.barrier.NameID("scope", parts...)
	return fsm.ScopeID(id[:16])
}

// TombstonesOf returns the ID by which tombstones name an account as their owner.
func (i IDs) TombstonesOf(account string) fsm.ScopeID { return i.scope("tombstones", account) }

// KeysOf returns the ID of the set of records that holds an account's keys in all regions.
func (i IDs) KeysOf(account string) fsm.ScopeID { return i.scope("keys", account) }

// IdentitiesOf returns the ID of the set of an account's identities of one type.
func (i IDs) IdentitiesOf(account, kind string) fsm.ScopeID {
	return i.scope("identities", account, kind)
}

// CredentialsOf returns the ID of the set of an identity's access keys.
func (i IDs) CredentialsOf(account, identityID string) fsm.ScopeID {
	return i.scope("credentials", account, identityID)
}

// PoliciesOf returns the ID of the set of an account's managed policies.
func (i IDs) PoliciesOf(account string) fsm.ScopeID { return i.scope("policies", account) }

// ProvidersOf returns the ID of the set of an account's identity providers.
func (i IDs) ProvidersOf(account string) fsm.ScopeID { return i.scope("providers", account) }

// AliasesOf returns the ID of the set of a key's aliases.
func (i IDs) AliasesOf(s kms.Scope, keyID string) fsm.ScopeID {
	return i.scope("aliases", s.Account, s.Region, keyID)
}

// GrantsOf returns the ID of the set of a key's grants.
func (i IDs) GrantsOf(s kms.Scope, keyID string) fsm.ScopeID {
	return i.scope("grants", s.Account, s.Region, keyID)
}

// ManagedAliasesOf returns the ID of the set of managed aliases (alias/aws/NAME) of an account in a region.
func (i IDs) ManagedAliasesOf(s kms.Scope) fsm.ScopeID {
	return i.scope("managed", s.Account, s.Region)
}

// Secret returns the reference to a secret's record.
func (i IDs) Secret(s kms.Scope, name string) fsm.Ref {
	return i.ref(fsm.KindSecret, "secret", s.Account, s.Region, name)
}

// SecretValue returns the reference to the record of one version of a secret.
func (i IDs) SecretValue(s kms.Scope, name string, version int) fsm.Ref {
	return i.ref(fsm.KindSecretValue, "secret value", s.Account, s.Region, name, strconv.Itoa(version))
}

// SecretsOf returns the ID of the set of an account's secrets in all regions.
func (i IDs) SecretsOf(account string) fsm.ScopeID { return i.scope("secrets", account) }

// SecretValuesOf returns the ID of the set of the values of all secrets of an account.
func (i IDs) SecretValuesOf(account string) fsm.ScopeID { return i.scope("secret values", account) }

// SecretValuesUnder returns the ID of the set of secret values that are encrypted under a key.
func (i IDs) SecretValuesUnder(s kms.Scope, keyID string) fsm.ScopeID {
	return i.scope("secret values under", s.Account, s.Region, keyID)
}

// Mount returns the reference to a mount's record.
func (i IDs) Mount(account, path string) fsm.Ref { return i.ref(fsm.KindMount, "mount", account, path) }

// MountsOf returns the ID of the set of an account's mounts.
func (i IDs) MountsOf(account string) fsm.ScopeID { return i.scope("mounts", account) }

// SecretsIn returns the ID of the set of a region's secrets below a folder that were written from level 4.
func (i IDs) SecretsIn(s kms.Scope, folder string) fsm.ScopeID {
	return i.scope("secrets in", s.Account, s.Region, folder)
}

// AliasesIn returns the ID of the set of an account's aliases in a transit mount that were written from level 4.
func (i IDs) AliasesIn(account, mount string) fsm.ScopeID {
	return i.scope("aliases in", account, mount)
}

// KeyStore returns the reference to a key store's record.
func (i IDs) KeyStore(s kms.Scope, id string) fsm.Ref {
	return i.ref(fsm.KindKeyStore, "key store", s.Account, s.Region, id)
}

// KeyStoresOf returns the ID of the set of an account's key stores in a region.
func (i IDs) KeyStoresOf(s kms.Scope) fsm.ScopeID { return i.scope("key stores", s.Account, s.Region) }

// KeysIn returns the ID of the set of a key store's keys.
func (i IDs) KeysIn(s kms.Scope, store string) fsm.ScopeID {
	return i.scope("keys in", s.Account, s.Region, store)
}

// KeysWith returns the ID of the set of the keys that use an external key.
func (i IDs) KeysWith(s kms.Scope, key kms.ExternalKey) fsm.ScopeID {
	return i.scope("keys with", s.Account, s.Region, key.Store, key.ID)
}

// Object returns the reference to a KMIP object's record.
func (i IDs) Object(account, id string) fsm.Ref { return i.ref(fsm.KindObject, "object", account, id) }

// ObjectUsage returns the reference to the record of a KMIP object's last fetch.
func (i IDs) ObjectUsage(account, id string) fsm.Ref {
	return i.ref(fsm.KindUsage, "object usage", account, id)
}

// ObjectsOf returns the ID of the set of an account's KMIP objects.
func (i IDs) ObjectsOf(account string) fsm.ScopeID { return i.scope("objects", account) }

// ObjectsIn returns the ID of the set of the objects in one of KMIP's scopes.
func (i IDs) ObjectsIn(account, scope string) fsm.ScopeID {
	return i.scope("objects in", account, scope)
}

// ObjectsNamed returns the ID of the set that holds the one KMIP object with a name, unless it is destroyed.
func (i IDs) ObjectsNamed(account, scope, name string) fsm.ScopeID {
	return i.scope("objects named", account, scope, name)
}

// ScopesOfObject returns the IDs of all sets that a KMIP object's record belongs to.
func (i IDs) ScopesOfObject(o *kms.Object) []fsm.ScopeID {
	all := []fsm.ScopeID{i.ObjectsOf(o.Account), i.ObjectsIn(o.Account, o.Scope)}
	if o.Destroyed == 0 && o.Attributes.HasUniqueName() {
		all = append(all, i.ObjectsNamed(o.Account, o.Scope, o.Attributes.Name))
	}
	return all
}

// ScopesOfKey returns the IDs of all sets that a key's record belongs to.
func (i IDs) ScopesOfKey(k *kms.Key) []fsm.ScopeID {
	all := []fsm.ScopeID{i.KeysOf(k.Scope.Account)}
	if k.External != nil {
		all = append(all, i.KeysIn(k.Scope, k.External.Store), i.KeysWith(k.Scope, *k.External))
	}
	return all
}

// Hash returns a keyed hash of label and parts. It is used for values that must be reproducible but not guessable, such
// as transaction IDs, request hashes and pagination markers. Hash adds a prefix to the label, so a result never equals
// the ID of a record or a scope.
func (i IDs) Hash(label string, parts ...string) [32]byte {
	return i.barrier.NameID("hash/"+label, parts...)
}
