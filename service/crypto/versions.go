package crypto

import (
	"errors"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/material"
)

// This file selects the version of a key that an operation uses, and reports it.

// currentMaterial returns the decrypted material that AWS's operations use for a key that passed checkUsable. Only the
// Vault door sees the rotations of a key that is not symmetric.
func currentMaterial(r *gate.Request, k *catalog.Key) (*material.Key, error) {
	if k.Spec == kms.SymmetricDefault {
		if err := keys.CheckArrived(r, k); err != nil {
			return nil, err
		}
		return materialOfVersion(r, k, k.Current().Version)
	}
	version := k.PinnedVersion()
	if _, ok := k.MaterialVersion(version); !ok || int(version) < k.MinDecryption {
		return nil, kms.Errorf(kms.CodeKeyDisabled, "Version %d of %s is missing or below the key's "+
			"min_decryption_version. Newer versions of this key are available only through the Vault API.",
			version, k.ARN)
	}
	return r.View.Material(k, version)
}

// materialOfVersion returns the decrypted material with which one version of k encrypts or signs.
func materialOfVersion(r *gate.Request, k *catalog.Key, version uint32) (*material.Key, error) {
	m, _ := k.MaterialVersion(version)
	role := gate.Encrypting
	if r.Op == kms.OpReEncrypt {
		role = gate.Destination
	}
	if r.Op.Usage == kms.EncryptDecrypt { // In the Vault API, encryption keys also compute HMACs.
		r.NoteMaterial(k, m, role)
	}

	return r.View.Material(k, version)
}

// decryptVersion decrypts a ciphertext. It calls the function open with the material of one version of k. If k has no
// such version, it returns the error for an invalid ciphertext.
func decryptVersion(r *gate.Request, k *catalog.Key, version uint32, open func(*material.Key) ([]byte, error)) (
	[]byte, kms.Material, error) {
	if int(version) < k.MinDecryption {
		if m, has := k.DecryptingMaterial(version); has {
			return nil, m, refuseRetired(r, k, m)
		}
	}

	plaintext, m, err := r.View.DecryptAt(r.LogNow, k, version, open)
	switch {
	case errors.Is(err, catalog.ErrNotFound):
		err = errInvalidCiphertext()
	case err != nil:
	case int(m.Version) < k.MinDecryption: // A restore has given the material another number than the ciphertext's.
		secret.Wipe(plaintext)
		return nil, m, refuseRetired(r, k, m)
	case r.Op == kms.OpReEncrypt:
		r.NoteMaterial(k, m, gate.Source)
	default: // A retirement also ends the verification of the Vault API's HMACs, so that counts too.
		r.NoteMaterial(k, m, gate.Decrypting)
	}

	return plaintext, m, err
}

// refuseRetired records that a call needed material of k that is below its minimum, and returns the error.
func refuseRetired(r *gate.Request, k *catalog.Key, m kms.Material) error {
	r.NoteMaterial(k, m, gate.Refused)
	if r.Call.Door == auth.VaultDoor {
		return errVersionTooOld(k)
	}

	return kms.Errorf(kms.CodeKeyDisabled, "The ciphertext uses version %d of the key, which is retired "+
		"(min_decryption_version is %d). If you trust the ciphertext, have an administrator run 'lockstep key "+
		"rotation retire %s --before %[1]d --region %[4]s'. Then re-encrypt it, and retire the version again.",
		m.Version, k.MinDecryption, k.ID, k.Scope.Region).WithCause(ErrTooOld)
}

// errVersionTooOld has the words by which Vault's clients know the error.
func errVersionTooOld(k *catalog.Key) error {
	return kms.Errorf(kms.CodeKeyDisabled, "The ciphertext or signature version is disallowed by policy (too old): "+
		"the key's min_decryption_version is %d.", k.MinDecryption).WithCause(ErrTooOld)
}

// materialID returns the material id for a response. Only symmetric keys have one.
func materialID(k *catalog.Key, m kms.Material) string {
	if k.Spec == kms.SymmetricDefault {
		return m.ID
	}
	return ""
}

// keyVersion returns the version for a response. Only a symmetric key whose material is in the cluster has one.
func keyVersion(k *catalog.Key, m kms.Material) int {
	if k.Spec != kms.SymmetricDefault || k.External != nil {
		return 0
	}
	return int(m.Version)
}
