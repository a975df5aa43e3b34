package keys

import (
	"cmp"
	"crypto/subtle"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/material"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// A key that is migrated from Vault is imported one version at a time. Each version keeps the number that Vault's
// ciphertexts refer to.

func checkVaultImport(r *gate.Request, q *kms.ImportKeyMaterialRequest) error {
	r.NoteInt("vaultVersion", q.Vault.Version)
	r.Note("vaultCipher", q.Vault.Cipher)
	r.Note("vaultKdf", q.Vault.KDF)
	r.NoteTrue("vaultHmacKey", len(q.Vault.EncryptedHMACKey) > 0)
	r.NoteTrue("vaultConvergent", q.Vault.Convergent)
	r.NoteTrue("vaultFollow", q.Vault.Follow)
	if q.Vault.MinDecryptionVersion != 0 {
		r.NoteInt("minDecryptionVersion", q.Vault.MinDecryptionVersion)
	}
	if q.Vault.MinEncryptionVersion != 0 {
		r.NoteInt("minEncryptionVersion", q.Vault.MinEncryptionVersion)
	}
	if q.ValidTo != nil || q.ImportType != "" || q.KeyMaterialID != "" {
		return validate.Errorf(kms.CodeValidation, "Key material from Vault is identified by its version and does not "+
			"expire. Omit {ValidTo}, {ImportType} and {KeyMaterialId}.")
	}
	return nil
}

// parseVaultMaterial fills record from the decrypted material of a Vault version, and from its HMAC key, if any.
func parseVaultMaterial(record *catalog.Material, spec kms.KeySpec, given secret.Bytes, t importToken,
	v *kms.VaultImport) (err error) {
	plain := material.ParseLongVaultHMACKey(spec, given)
	switch {
	case plain != nil: // Hashes other than SHA-256 need the whole key.
		record.HMAC = kms.Sensitive(slices.Clone(given))
	case spec == kms.SymmetricDefault:
		plain, err = material.ParseVault(v.Cipher, given)
	default:
		plain, err = material.ParseImport(spec, given)
	}
	if record.Plain = kms.Sensitive(plain); err != nil || len(v.EncryptedHMACKey) == 0 {
		return err
	}
	if s, _ := spec.Spec(); s.Serves(kms.GenerateVerifyMac) {
		return kms.Errorf(kms.CodeValidation, "The key is itself an HMAC key, so the import must not include a "+
			"second HMAC key.")
	}
	hmacKey, err := material.Unwrap(t.Algorithm, t.Private, v.EncryptedHMACKey)
	if record.HMAC = kms.Sensitive(hmacKey); err != nil {
		return err
	}
	return material.CheckVaultHMACKey(hmacKey)
}

// importVaultVersion applies the import of a Vault version to a copy of k (the parameter changed), and completes the
// version's entry m and its record.
func importVaultVersion(r *gate.Request, k *catalog.Key, changed *kms.Key, m *kms.Material, record *catalog.Material,
	v *kms.VaultImport) error {
	if err := addVaultVersion(r, k, changed, m, v); err != nil {
		return err
	}
	symmetric := k.Spec == kms.SymmetricDefault
	transit := *cmp.Or(k.Transit, &kms.Transit{})
	transit.Convergent = transit.Convergent || v.Convergent && symmetric
	if k.Usage == kms.GenerateVerifyMac {
		transit.KeySize = max(len(record.Plain), len(record.HMAC))
	}
	// A type gives an RSA key both usages at the Vault door. A key that is in use keeps the one that was chosen for it.
	if k.Spec.IsRSA() && !k.Moved() {
		transit.Type = "rsa-" + strings.TrimPrefix(string(k.Spec), "RSA_")
	}
	if transit != (kms.Transit{}) {
		changed.Transit = &transit
	}
	if !symmetric && k.Moved() && changed.PinnedVersion() != k.PinnedVersion() {
		changed.Pinned = k.PinnedVersion()
	}
	if !v.Follow {
		adoptMinVersions(k, changed, v)
	} else if err := followMinVersions(r, k, changed, v); err != nil {
		return err
	}
	return keepHMACKey(r, m, record)
}

// adoptMinVersions raises the minimum versions in a copy of k to those of Vault. It never disables a version that k has
// already, because that takes the permission to disable the key, and somebody may have enabled the version on purpose.
func adoptMinVersions(k *catalog.Key, changed *kms.Key, v *kms.VaultImport) {
	highest := int(changed.Current().Version)
	if k.Moved() {
		highest = int(k.Materials[0].Version)
	}
	if n := v.MinEncryptionVersion; n <= highest && n >= changed.MinDecryption {
		changed.MinEncryption = max(changed.MinEncryption, n)
	}
	if n := v.MinDecryptionVersion; n > 1 && n <= highest &&
		(changed.MinEncryption == 0 || n <= changed.MinEncryption) {
		changed.MinDecryption = max(changed.MinDecryption, n)
	}
}

// followMinVersions raises the minimum versions in a copy of k to Vault's, unless they were set here. It lowers none,
// since neither release 3 nor a rejoin marks the minimums that it has raised.
func followMinVersions(r *gate.Request, k *catalog.Key, changed *kms.Key, v *kms.VaultImport) error {
	if !k.Moved() || k.Newest().Vault == nil || k.Transit != nil && k.Transit.OwnMinimums {
		return kms.Errorf(kms.CodeInvalidState, "The key cannot be updated from Vault. Either it was not migrated "+
			"from Vault, or it was later changed in Lockstep by a rotation or a new minimum version.")
	}
	changed.MinDecryption = max(k.MinDecryption, v.MinDecryptionVersion)
	changed.MinEncryption = max(k.MinEncryption, v.MinEncryptionVersion)
	return checkMinVersions(r, k, changed)
}

// keepHMACKey makes sure that importing a version again neither drops nor replaces its stored HMAC key.
func keepHMACKey(r *gate.Request, m *kms.Material, record *catalog.Material) error {
	ref := r.View.IDs().Material(m.ID)
	if !r.View.Has(ref) {
		return nil
	}
	body, err := r.View.Open(ref)
	if err != nil {
		return err
	}
	stored := body.(*catalog.Material)
	defer stored.Wipe()
	switch {
	case len(record.HMAC) == 0:
		record.HMAC = slices.Clone(stored.HMAC)
	case len(stored.HMAC) > 0 && subtle.ConstantTimeCompare(stored.HMAC, record.HMAC) == 0:
		return kms.Errorf(kms.CodeIncorrectKeyMaterial,
			"The key already has a different HMAC key for version %d.", m.Version)
	}
	return nil
}

// addVaultVersion adds an imported Vault version to a key's materials. It never replaces material: if the key already
// has that version, the imported material must be identical.
func addVaultVersion(r *gate.Request, k *catalog.Key, changed *kms.Key, m *kms.Material, v *kms.VaultImport) error {
	// Two versions may have the same bytes, but they must not share a record.
	id := r.View.IDs().Hash("moved material", m.ID, strconv.Itoa(v.Version))
	m.ID, m.Version, m.Vault = hex.EncodeToString(id[:]), uint32(v.Version), &kms.VaultForm{Cipher: v.Cipher, KDF: v.KDF}
	at, has := slices.BinarySearchFunc(k.Materials, m.Version, func(m kms.Material, version uint32) int { return cmp.Compare(m.Version, version) })
	symmetric := k.Spec == kms.SymmetricDefault
	rotates := k.Moved() && at == len(k.Materials) // whether the imported version would become the current version
	switch {
	case k.MultiRegion != nil:
		return kms.Errorf(kms.CodeUnsupported, "Key material from Vault cannot be imported into a multi-Region key.")
	case !symmetric && (v.Cipher != "" || v.KDF != "" && (k.Spec != kms.ECCNISTEdwards25519 || v.KDF != kms.VaultHKDF)):
		return kms.Errorf(kms.CodeValidation,
			"A key of spec %s does not support this cipher or key derivation.", k.Spec)
	case len(k.Materials) > 0 && !k.Moved():
		return kms.Errorf(kms.CodeIncorrectKeyMaterial,
			"The key has material that did not come from Vault, so a migration cannot update it.")
	case has && k.Materials[at].ID != m.ID:
		return kms.Errorf(kms.CodeIncorrectKeyMaterial, "The key has different material for version %d. The key was "+
			"rotated in Lockstep or migrated from a different Vault key.", m.Version)
	case k.Moved() && *k.Materials[0].Vault != *m.Vault:
		return kms.Errorf(kms.CodeIncorrectKeyMaterial,
			"The key was migrated with a different cipher or key derivation.")
	case has:
		changed.Materials[at] = reimported(k.Materials[at], m)
		return nil
	case rotates && k.Newest().Vault == nil:
		return kms.Errorf(kms.CodeIncorrectKeyMaterial,
			"The key was rotated in Lockstep, so newer versions cannot be imported from Vault.")
	case len(k.Materials) >= kms.MaxMovedVersions:
		return kms.Errorf(kms.CodeLimitExceeded, "The key has %d versions, which is the limit for keys from Vault.", kms.MaxMovedVersions)
	}
	if k.Moved() && m.Version > k.Current().Version {
		m.WaitingSince = StartWaiting(r)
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
