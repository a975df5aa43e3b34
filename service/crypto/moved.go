package crypto

import (
	"bytes"
	"encoding/base64"
	"maps"
	"strconv"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/material"
)

// vaultPrefix marks a symmetric ciphertext in Vault's text format, vault:vN:BASE64. The payload is either a Lockstep
// ciphertext or a ciphertext that Vault produced before the key was migrated to Lockstep. A Lockstep ciphertext is
// recognized by the key id in its header. A Vault ciphertext has random bytes at that position.
var vaultPrefix = []byte(kms.VaultPrefix)

// isVaultText reports whether the ciphertext is in Vault's text format.
func (s decryptInput) isVaultText() bool {
	return s.algorithm == kms.AlgorithmSymmetricDefault && bytes.HasPrefix(s.ciphertext, vaultPrefix)
}

func parseVaultText(text []byte) (version uint32, inside []byte, err error) {
	number, encoded, _ := bytes.Cut(text[len(vaultPrefix):], []byte(":"))
	n, errNumber := strconv.ParseUint(string(number), 10, 32)
	inside, err = base64.StdEncoding.AppendDecode(nil, encoded)
	if errNumber != nil || err != nil || len(inside) < material.VaultOverhead {
		return 0, nil, errInvalidCiphertext()
	}
	return max(uint32(n), 1), inside, nil // Vault's first releases numbered versions from 0.
}

// checkVaultText validates a ciphertext in Vault's text format. It rejects a ciphertext that would exceed maxSize bytes
// once re-encrypted, because the result could not be decrypted.
func checkVaultText(s decryptInput, maxSize int) error {
	if s.key == "" {
		return kms.Errorf(kms.CodeInvalidCiphertext, "A key is required: Vault ciphertexts do not identify their key.")
	}
	_, inside, err := parseVaultText(s.ciphertext)
	if err != nil {
		return err
	}
	size := len(inside)
	if _, err := material.ParseHeader(inside); err != nil {
		size += material.Overhead - material.VaultOverhead
	}
	if size > maxSize {
		return kms.Errorf(kms.CodeValidation, "The ciphertext holds more than %d bytes. Decrypt it through the "+
			"Vault API.", maxSize-material.Overhead)
	}
	return nil
}

// decryptVaultText decrypts a ciphertext in Vault's text format.
func decryptVaultText(r *gate.Request, k *catalog.Key, s decryptInput) ([]byte, kms.Material, error) {
	version, inside, _ := parseVaultText(s.ciphertext) // already validated
	if header, err := material.ParseHeader(inside); err == nil && header == (material.Header{KeyID: k.Raw, KeyVersion: version}) {
		s.ciphertext = inside
		return decryptWithKey(r, k, s)
	}
	// Find the cipher and key derivation (the VaultForm) with which Vault used this version. k.Merged holds material
	// from a diverged copy of the cluster, so two materials can have the same version number. Perhaps only one of them
	// came from Vault. Any material from Vault will do, because all of them have the same VaultForm.
	made, known := k.DecryptingMaterial(version)
	if !known && int(version) < k.MinDecryption { // A move leaves such versions in Vault.
		return nil, made, errVersionTooOld(k)
	}
	for _, m := range k.Merged {
		if m.Version == version && m.Vault != nil {
			made = m
		}
	}
	if made.Vault == nil {
		return nil, made, errInvalidCiphertext()
	}
	context, associated, err := vaultContext(r, k, s, made.Vault.KDF != "")
	if err != nil {
		return nil, made, err
	}
	return decryptVersion(r, k, version, func(m *material.Key) ([]byte, error) {
		return m.DecryptVault(*made.Vault, inside, context, associated)
	})
}

// vaultContext extracts Vault's context and associated data from the encryption context. It rejects any other pair, and
// base64 that is not canonical. The ciphertext does not authenticate such input. If it were accepted, a caller could
// choose it freely to satisfy a policy.
//
// Vault uses its context only for key derivation, but clients also send one for keys without derivation. With such a
// key, the ciphertext does not authenticate the context. The policies must therefore allow the request both with and
// without the context.
func vaultContext(r *gate.Request, k *catalog.Key, s decryptInput, derived bool) (context, associated []byte,
	err error) {
	for name, text := range s.context {
		value, err := base64.StdEncoding.DecodeString(text)
		switch {
		case err != nil || text == "" || base64.StdEncoding.EncodeToString(value) != text:
			return nil, nil, errInvalidCiphertext()
		case name == kms.VaultContext:
			context = value
		case name == kms.VaultAssociatedData:
			associated = value
		default:
			return nil, nil, errInvalidCiphertext()
		}
	}
	if context != nil && !derived {
		proven := maps.Clone(s.context)
		delete(proven, kms.VaultContext)
		ref, _ := r.ParseKey(s.key) // already validated
		err = r.AllowKey(k, s.action, ref.Alias, proven)
	}
	return context, associated, err
}
