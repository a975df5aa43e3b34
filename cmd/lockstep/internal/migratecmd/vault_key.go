package migratecmd

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// vaultKey is a transit key. Its JSON fields match Vault's key description.
type vaultKey struct {
	Name              string `json:"name"`
	Type              string `json:"type"`
	Derived           bool   `json:"derived"`
	KDF               string `json:"kdf"`
	Convergent        bool   `json:"convergent_encryption"`
	ConvergentVersion int    `json:"convergent_encryption_version"`
	Exportable        bool   `json:"exportable"`
	AllowsBackup      bool   `json:"allow_plaintext_backup"`
	SoftDeleted       bool   `json:"soft_deleted"`
	Latest            int    `json:"latest_version"`
	MinDecryption     int    `json:"min_decryption_version"`
	MinEncryption     int    `json:"min_encryption_version"`
	MinAvailable      int    `json:"min_available_version"`
	RotateSeconds     int64  `json:"auto_rotate_period"`
	Size              int    `json:"key_size"` // in bytes, for keys of type hmac

	Material vaultVersions `json:"-"` // nil while the material is only in Vault
	HMAC     vaultVersions `json:"-"` // the HMAC keys that Vault keeps with the key
}

// vaultVersions maps versions to material, in the format that ImportKeyMaterial accepts.
type vaultVersions map[int]kms.Sensitive

func (k *vaultKey) wipe() {
	for _, all := range []vaultVersions{k.Material, k.HMAC} {
		for _, m := range all {
			clear(m)
		}
	}
}

const (
	vaultHMAC    = "hmac"
	vaultEd25519 = "ed25519"
)

// vaultSpecs maps the transit key types that can be moved to their key specs.
var vaultSpecs = map[string]kms.KeySpec{
	kms.VaultAES128: kms.SymmetricDefault, kms.VaultAES256: kms.SymmetricDefault, kms.VaultChaCha: kms.SymmetricDefault, kms.VaultXChaCha: kms.SymmetricDefault,
	"ecdsa-p256": kms.ECCNISTP256, "ecdsa-p384": kms.ECCNISTP384, "ecdsa-p521": kms.ECCNISTP521, vaultEd25519: kms.ECCNISTEdwards25519,
	"rsa-2048": kms.RSA2048, "rsa-3072": kms.RSA3072, "rsa-4096": kms.RSA4096, vaultHMAC: kms.HMAC256,
}

func (k *vaultKey) isSymmetric() bool { return vaultSpecs[k.Type] == kms.SymmetricDefault }
func (k *vaultKey) isRSA() bool       { return strings.HasPrefix(k.Type, "rsa-") }

// firstVersion returns the oldest version of the key to migrate. Vault's operator has disabled the versions below
// min_decryption_version on purpose, so they are included only if the parameter retired is true.
func (k *vaultKey) firstVersion(retired bool) int {
	if retired {
		return max(1, k.MinAvailable)
	}
	return max(1, k.MinAvailable, k.MinDecryption)
}

// checkMovable returns an error if the key's existing ciphertexts or signatures could not be used in the cluster.
func (k *vaultKey) checkMovable(first int) error {
	switch {
	case vaultSpecs[k.Type] == "":
		return fmt.Errorf("the key type %s is not supported", k.Type)
	case k.Derived && k.KDF != kms.VaultHKDF && (k.KDF != kms.VaultCounterKDF || !k.isSymmetric()):
		return fmt.Errorf("the key derivation %q is not supported", k.KDF)
	case k.Convergent && (k.ConvergentVersion == 0 || k.ConvergentVersion == 1):
		// Convergent version 0 is treated like version 1. It marks a key from before Vault numbered these schemes.
		return errors.New("ciphertexts of convergent encryption version 1 cannot be migrated, because they do not " +
			"include their nonce: decrypt them with Vault and encrypt them with Lockstep")
	case k.Latest < first:
		return errors.New("the key description lists no versions")
	case k.Latest-first >= kms.MaxMovedVersions:
		return fmt.Errorf("the key has more than %d versions: rewrap its ciphertexts in Vault, and raise "+
			"min_decryption_version there", kms.MaxMovedVersions)
	}
	return nil
}

// noteDifferences adds notes about features that are not copied or that behave differently in the cluster, and warnings
// about those that would break applications.
func (k *vaultKey) noteDifferences(o *vaultOutcome, first int) {
	if k.Convergent && k.isSymmetric() {
		o.differs("The key is not convergent in Lockstep.")
		o.addWarning("NOT CONVERGENT IN LOCKSTEP. Old ciphertexts decrypt, but new ones are not convergent: every " +
			"encryption and rewrap gives a random ciphertext, so look-ups and unique indexes by ciphertext WILL " +
			"MISS. Before you switch, make applications look values up by an HMAC, or keep Vault for such a key.")
	}
	if first > k.firstVersion(true) {
		o.addNote("Versions below %d are retired in Vault (min_decryption_version) and are not copied. To copy them, "+
			"use a backup with --retired.", first)
	}
	if k.RotateSeconds > 0 {
		o.addNote("Vault rotates the key every %g hours, and each rotation requires another run. Once Vault is out "+
			"of use, set auto_rotate_period=%d in Lockstep.", (time.Duration(k.RotateSeconds) * time.Second).Hours(),
			k.RotateSeconds)
	}
	if k.Type == kms.VaultAES128 {
		o.addNote("The key has 128 bits. To get 256 bits, rotate it in Lockstep once Vault is out of use.")
	}
}
