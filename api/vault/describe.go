package vault

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keys"
)

// keyType maps the name of a Vault key type to a key spec.
type keyType struct {
	name  string
	spec  kms.KeySpec
	curve string
	size  int // key_size of an HMAC key
	// labelOnly keeps the name from keys that another API created. Clients know those by the name of their spec.
	labelOnly bool
}

// keyTypes lists the key types that the door can create. If several have the same name or spec, the first is the
// default.
var keyTypes = []keyType{
	{name: kms.VaultAES256, spec: kms.SymmetricDefault},
	{name: kms.VaultAES128, spec: kms.SymmetricDefault},
	{name: kms.VaultChaCha, spec: kms.SymmetricDefault},
	{name: kms.VaultXChaCha, spec: kms.SymmetricDefault},
	{name: "ed25519", spec: kms.ECCNISTEdwards25519},
	{name: "ecdsa-p256", spec: kms.ECCNISTP256, curve: "P-256"},
	{name: "ecdsa-p384", spec: kms.ECCNISTP384, curve: "P-384"},
	{name: "ecdsa-p521", spec: kms.ECCNISTP521, curve: "P-521"},
	{name: "rsa-2048", spec: kms.RSA2048},
	{name: "rsa-3072", spec: kms.RSA3072},
	{name: "rsa-4096", spec: kms.RSA4096},
	{name: "mldsa-44", spec: kms.MLDSA44, labelOnly: true},
	{name: "mldsa-65", spec: kms.MLDSA65, labelOnly: true},
	{name: "mldsa-87", spec: kms.MLDSA87, labelOnly: true},
	{name: "hmac", spec: kms.HMAC256, size: 32},
	{name: "hmac", spec: kms.HMAC224, size: 28},
	{name: "hmac", spec: kms.HMAC384, size: 48},
	{name: "hmac", spec: kms.HMAC512, size: 64},
}

// typeNamed returns the type with the given name, or the zero keyType.
func typeNamed(name string) keyType {
	if i := slices.IndexFunc(keyTypes, func(t keyType) bool { return t.name == name }); i >= 0 {
		return keyTypes[i]
	}
	return keyType{}
}

// typeOfSpec returns the Vault type of a spec. Other doors can create keys with specs that Vault lacks; their type name
// is made from the spec.
func typeOfSpec(spec kms.KeySpec) keyType {
	if i := slices.IndexFunc(keyTypes, func(t keyType) bool { return t.spec == spec && !t.labelOnly }); i >= 0 {
		return keyTypes[i]
	}
	return keyType{name: strings.ToLower(strings.ReplaceAll(string(spec), "_", "-")), spec: spec}
}

// typeOf returns the Vault type of a key. A key keeps the type that it was created with, here or in Vault, because a
// tool that manages the key would replace the key if its type changed.
func typeOf(k *keys.TransitKey) keyType {
	t, moved := typeOfSpec(k.KeySpec), ""
	if len(k.MovedVersions) > 0 {
		moved = k.Materials[0].Vault.Cipher
	}
	t.name, t.size = cmp.Or(k.Transit.Type, moved, t.name), cmp.Or(k.Transit.KeySize, t.size)
	return t
}

func supportsDerivation(spec kms.KeySpec) bool {
	return spec == kms.SymmetricDefault || spec == kms.ECCNISTEdwards25519
}

// lookUpKey looks up the key named in the request's path.
func (r *request) lookUpKey(options ...func(*gate.Call)) (*keys.TransitKey, error) {
	return call[keys.TransitKey](r, kms.OpDescribeKey, &keys.TransitDescribeRequest{KeyID: r.alias()}, options...)
}

// readKey describes a key. Some clients read the key before every use, so readKey uses the node's own state under its
// lease, without asking the leader whether that state is current.
func readKey(r *request) (*response, error) {
	k, err := r.lookUpKey(allowStale)
	if kms.CodeOf(err) == kms.CodeNotFound {
		return nil, errAbsent
	}
	if err != nil {
		return nil, err
	}
	return r.describe(k)
}

// changedKeyResponse returns the key's description as the response to a successful change. If the key cannot be read,
// it returns only a warning, so that the change does not appear to have failed.
func (r *request) changedKeyResponse() *response {
	a, err := readKey(r)
	if err != nil {
		return &response{warnings: []string{"the change was made, but the key could not be read: " +
			kms.AsError(err).Message}}
	}
	return a
}

func (r *request) describe(k *keys.TransitKey) (*response, error) {
	t, versions, oldest := typeOf(k), object{}, max(1, k.MinDecryptionVersion)
	if len(k.MovedVersions) > 0 { // Older versions stayed in Vault.
		oldest = max(oldest, k.MovedVersions[0])
	}
	data := object{
		"name": r.vars["key"], "type": t.name, "keys": versions, "latest_version": 0, "min_available_version": 0,
		"min_decryption_version": oldest, "min_encryption_version": k.MinEncryptionVersion,
		"derived": k.Derived, "convergent_encryption": false, "deletion_allowed": k.DeletionAllowed,
		"exportable": false, "allow_plaintext_backup": false, "imported_key": k.Origin == kms.OriginExternal,
		"supports_encryption": k.Encrypts, "supports_decryption": k.Encrypts, "supports_signing": k.Signs,
		"supports_derivation": supportsDerivation(k.KeySpec), "key_arn": k.ARN, "key_state": k.KeyState,
		"key_spec": k.KeySpec, "auto_rotate_period": int64(k.RotationPeriod / time.Second),
	}
	a := &response{data: data, warnings: differences(k, t)}
	if t.size != 0 {
		data["key_size"] = t.size
	}
	spec, known := k.KeySpec.Spec()
	asymmetric := known && spec.Asymmetric
	var public map[uint32][]byte
	if asymmetric {
		all, err := r.publicKeys(0)
		switch {
		case kms.IsRefusal(err):
			a.warnings = append(a.warnings, "the public key is omitted: "+kms.AsError(err).Message)
		case err != nil:
			return nil, err
		case all.KeyARN != k.ARN:
			return nil, kms.Errorf(kms.CodeConflict,
				"the name was reassigned to another key during the request; try again")
		default:
			public = all.Versions
		}
	}
	for _, m := range k.Materials {
		data["latest_version"] = m.Version
		switch created := kms.Time(m.Created); {
		case int(m.Version) < oldest:
		case asymmetric:
			versions[fmt.Sprint(m.Version)] = object{"name": cmp.Or(t.curve, t.name), "creation_time": created,
				"public_key": formatPublicKey(t.name, public[m.Version], ""), "certificate_chain": ""}
		default:
			versions[fmt.Sprint(m.Version)] = created.Unix()
		}
	}
	return a, nil
}

// differences returns a warning for each way in which k is not what its description suggests.
func differences(k *keys.TransitKey, t keyType) (all []string) {
	add := func(format string, args ...any) { all = append(all, fmt.Sprintf(format, args...)) }
	if k.Transit.Convergent {
		all = append(all, notConvergentWarning)
	}
	if k.KeySpec == kms.SymmetricDefault && t.name != kms.VaultAES256 {
		add("%s is only the key's label: new ciphertexts use AES-256-GCM, with a key derived for each one", t.name)
	}
	if made := typeOfSpec(k.KeySpec).size; t.size != made && len(k.MovedVersions) < len(k.Materials) {
		add("key_size is only the key's label: versions created by Lockstep have %d bytes", made)
	}
	if n := len(k.WaitingVersions); n > 0 {
		add("version %d is stored, and will be used once the other sites have it", k.WaitingVersions[n-1])
	}
	if k.PinnedVersion != 0 {
		add("the REST and AWS APIs use only version %d of this key", k.PinnedVersion)
	}
	const year = 365 * day
	switch period := k.RotationPeriod; {
	case k.VersionsLeft == 0:
		add("the key has no room for another version and is no longer rotated; for new material, use a new key")
	case period != 0 && k.VersionsLeft < int(year/period):
		add("the key has room for %d more versions, so automatic rotation ends in about %d days",
			k.VersionsLeft, time.Duration(k.VersionsLeft)*period/day)
	}
	return all
}
