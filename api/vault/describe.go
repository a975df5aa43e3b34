package vault

import (
	"cmp"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"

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
}

// keyTypes lists the key types that the door can create. If several have the same name, the first is the default.
var keyTypes = []keyType{
	{name: kms.VaultAES256, spec: kms.SymmetricDefault},
	{name: "ed25519", spec: kms.ECCNISTEdwards25519},
	{name: "ecdsa-p256", spec: kms.ECCNISTP256, curve: "P-256"},
	{name: "ecdsa-p384", spec: kms.ECCNISTP384, curve: "P-384"},
	{name: "ecdsa-p521", spec: kms.ECCNISTP521, curve: "P-521"},
	{name: "rsa-2048", spec: kms.RSA2048},
	{name: "rsa-3072", spec: kms.RSA3072},
	{name: "rsa-4096", spec: kms.RSA4096},
	{name: "hmac", spec: kms.HMAC256, size: 32},
	{name: "hmac", spec: kms.HMAC224, size: 28},
	{name: "hmac", spec: kms.HMAC384, size: 48},
	{name: "hmac", spec: kms.HMAC512, size: 64},
}

// typeOf returns the Vault type of a key. Other doors can create keys with specs that Vault lacks; their type name is
// made from the spec. A key migrated from Vault keeps its original type, because a tool that manages the key would
// replace the key if its type changed.
func typeOf(k *keys.TransitKey) keyType {
	spec := k.KeySpec
	if spec == kms.SymmetricDefault && len(k.Materials) > 0 && k.Materials[0].Vault != nil {
		return keyType{name: k.Materials[0].Vault.Cipher, spec: spec}
	}
	if i := slices.IndexFunc(keyTypes, func(t keyType) bool { return t.spec == spec }); i >= 0 {
		return keyTypes[i]
	}
	return keyType{name: strings.ToLower(strings.ReplaceAll(string(spec), "_", "-")), spec: spec}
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
	t, versions, encrypts := typeOf(k), object{}, k.KeyUsage == kms.EncryptDecrypt
	data := object{
		"name": r.vars["key"], "type": t.name, "keys": versions, "latest_version": 0, "min_available_version": 0,
		"min_decryption_version": max(1, k.MinDecryptionVersion), "min_encryption_version": k.MinEncryptionVersion,
		"derived": k.Derived, "convergent_encryption": false, "deletion_allowed": k.DeletionAllowed,
		"exportable": false, "allow_plaintext_backup": false, "imported_key": k.Origin == kms.OriginExternal,
		"supports_encryption": encrypts, "supports_decryption": encrypts, "supports_signing": k.KeyUsage == kms.SignVerify,
		"supports_derivation": k.KeySpec == kms.SymmetricDefault, "auto_rotate_period": k.RotationDays * seconds(day),
		"key_arn": k.ARN, "key_state": k.KeyState,
	}
	a := &response{data: data}
	if t.size != 0 {
		data["key_size"] = t.size
	}
	spec, known := k.KeySpec.Spec()
	for _, m := range k.Materials {
		data["latest_version"] = m.Version
		if int(m.Version) < k.MinDecryptionVersion {
			continue
		}
		if !known || !spec.Asymmetric {
			versions[fmt.Sprint(m.Version)] = kms.Time(m.Created).Unix()
			continue
		}
		public, err := r.publicKey(k) // An asymmetric key has only one version.
		if kms.IsRefusal(err) {
			a.warnings = append(a.warnings, "the public key is left out: "+kms.AsError(err).Message)
		} else if err != nil {
			return nil, err
		}
		versions[fmt.Sprint(m.Version)] = object{"name": cmp.Or(t.curve, t.name), "public_key": public, "creation_time": kms.Time(m.Created)}
	}
	return a, nil
}

// publicKey returns the public key in PEM or, for Ed25519, as raw bytes in base64.
func (r *request) publicKey(k *keys.TransitKey) (string, error) {
	a, err := call[kms.GetPublicKeyAnswer](r, kms.OpGetPublicKey, &kms.GetPublicKeyRequest{KeyID: r.alias()})
	switch {
	case err != nil:
		return "", err
	case a.KeyID != k.ARN:
		return "", kms.Errorf(kms.CodeConflict, "the name was given to another key meanwhile; try again")
	case a.KeySpec == kms.ECCNISTEdwards25519:
		return base64.StdEncoding.EncodeToString(a.PublicKey[len(a.PublicKey)-ed25519.PublicKeySize:]), nil
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: a.PublicKey})), nil
}
