package keys

import (
	"cmp"
	"encoding/hex"
	"slices"
	"strconv"

	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// A key that is migrated from Vault is imported one version at a time. Each version keeps the number that Vault's
// ciphertexts refer to.

func checkVaultImport(r *gate.Request, q *kms.ImportKeyMaterialRequest) error {
	r.NoteInt("vaultVersion", q.Vault.Version)
	r.Note("vaultCipher", q.Vault.Cipher)
	r.Note("vaultKdf", q.Vault.KDF)
	if q.ValidTo != nil || q.ImportType != "" || q.KeyMaterialID != "" {
		return kms.Errorf(kms.CodeValidation, "Key material from Vault is named by its version and does not expire: leave out ValidTo, ImportType and KeyMaterialId.")
	}
	return nil
}

// addVaultVersion adds an imported Vault version to a key's materials. It never replaces material: if the key already
// has that version, the imported material must be identical.
func addVaultVersion(r *gate.Request, k *catalog.Key, changed *kms.Key, m *kms.Material, v *kms.VaultImport) error {
	if err := r.View.Allow(level.MovedKeys); err != nil {
		return err
	}
	// Two versions may have the same bytes, but they must not share a record.
	id := r.View.IDs().Hash("moved material", m.ID, strconv.Itoa(v.Version))
	m.ID, m.Version, m.Vault = hex.EncodeToString(id[:]), uint32(v.Version), &kms.VaultForm{Cipher: v.Cipher, KDF: v.KDF}
	at, has := slices.BinarySearchFunc(k.Materials, m.Version, func(m kms.Material, version uint32) int { return cmp.Compare(m.Version, version) })
	symmetric := k.Spec == kms.SymmetricDefault
	rotates := k.Moved() && at == len(k.Materials) // whether the imported version would become the current version
	switch {
	case k.MultiRegion != nil:
		return kms.Errorf(kms.CodeUnsupported, "Key material from Vault cannot be imported into a multi-Region key.")
	case !symmetric && *m.Vault != (kms.VaultForm{}):
		return kms.Errorf(kms.CodeValidation, "Only symmetric encryption keys have a cipher and a key derivation.")
	case len(k.Materials) > 0 && !k.Moved():
		return kms.Errorf(kms.CodeIncorrectKeyMaterial, "The key has material that was not moved from Vault.")
	case has && k.Materials[at].ID != m.ID:
		return kms.Errorf(kms.CodeIncorrectKeyMaterial, "The key has other material as version %d: it was rotated here, or moved from another key.", m.Version)
	case k.Moved() && *k.Materials[0].Vault != *m.Vault:
		return kms.Errorf(kms.CodeIncorrectKeyMaterial, "The key was moved with another cipher or key derivation.")
	case has:
		changed.Materials[at] = reimported(k.Materials[at], m)
		return nil
	case !symmetric && k.Moved():
		return kms.Errorf(kms.CodeIncorrectKeyMaterial, "The key has version %d, and a key of spec %s has one version only.", k.Current().Version, k.Spec)
	case rotates && k.Current().Vault == nil:
		return kms.Errorf(kms.CodeIncorrectKeyMaterial, "The key was rotated here, and takes no newer version from Vault.")
	case len(k.Materials) >= kms.MaxMovedVersions:
		return kms.Errorf(kms.CodeLimitExceeded, "The key has %d versions, which is the limit for keys from Vault.", kms.MaxMovedVersions)
	}
	if rotates {
		if err := r.AllowKey(k, kms.OpRotateKeyOnDemand.Action, r.Key.Alias, nil); err != nil {
			return err
		}
	}
	if symmetric && m.Version > 1 {
		m.Rotated, m.Rotation = m.Created, kms.RotationOnDemand
	}
	changed.Materials = slices.Insert(changed.Materials, at, *m)
	return nil
}

// rotatedAfterMove reports whether k was migrated from Vault and the material with this id comes from a later rotation
// in this cluster.
func rotatedAfterMove(k *catalog.Key, id string) bool {
	return k.Moved() && slices.ContainsFunc(k.Materials, func(m kms.Material) bool { return m.ID == id && m.Vault == nil })
}
