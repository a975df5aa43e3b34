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

// A ciphertext of a symmetric key may come as the text that Vault's clients keep, vault:vN:BASE64. Inside is a ciphertext of ours, or one that
// Vault made before the key was moved. The key's id tells them apart: where ours has it, Vault's has random bytes.

var vaultPrefix = []byte(kms.VaultPrefix)

// isVaultText reports whether the ciphertext is such a text.
func (s source) isVaultText() bool {
	return s.a == kms.AlgorithmSymmetricDefault && bytes.HasPrefix(s.ciphertext, vaultPrefix)
}

func parseVaultText(text []byte) (version uint32, inside []byte, err error) {
	number, encoded, _ := bytes.Cut(text[len(vaultPrefix):], []byte(":"))
	n, errNumber := strconv.ParseUint(string(number), 10, 32)
	inside, err = base64.StdEncoding.AppendDecode(nil, encoded)
	if errNumber != nil || err != nil || len(inside) < material.VaultOverhead {
		return 0, nil, invalidCiphertext()
	}
	return max(uint32(n), 1), inside, nil // Vault's first releases counted from 0
}

// checkVaultText refuses a text whose plaintext, encrypted anew, would be longer than highest: that could not be decrypted again.
func checkVaultText(s source, highest int) error {
	if s.key == "" {
		return kms.Errorf(kms.CodeInvalidCiphertext, "A key is required: Vault's ciphertexts do not name theirs.")
	}
	_, inside, err := parseVaultText(s.ciphertext)
	if err != nil {
		return err
	}
	size := len(inside)
	if _, err := material.ParseHeader(inside); err != nil {
		size += material.Overhead - material.VaultOverhead
	}
	if size > highest {
		return kms.Errorf(kms.CodeValidation, "The ciphertext holds more than %d bytes; the nodes' setting limits.max_plaintext_bytes allows more.", highest-material.Overhead)
	}
	return nil
}

// openVaultText is open for such a text.
func openVaultText(r *gate.Request, k *catalog.Key, s source) ([]byte, kms.Material, error) {
	version, inside, _ := parseVaultText(s.ciphertext) // checked
	if header, err := material.ParseHeader(inside); err == nil && header == (material.Header{KeyID: k.Raw, KeyVersion: version}) {
		s.ciphertext = inside
		return open(r, k, s)
	}
	// All moved material of a key has one form. Another history may have rotated to the same version here.
	made, _ := k.DecryptingMaterial(version)
	for _, m := range k.Merged {
		if m.Version == version && m.Vault != nil {
			made = m
		}
	}
	if made.Vault == nil {
		return nil, made, invalidCiphertext()
	}
	context, associated, err := vaultContext(r, k, s, made.Vault.KDF != "")
	if err != nil {
		return nil, made, err
	}
	return decryptVersion(r, k, version, func(m *material.Key) ([]byte, error) {
		return m.DecryptVault(*made.Vault, inside, context, associated)
	})
}

// vaultContext reads what Vault was given from the encryption context. Rights may depend on any pair of that, so a pair that the ciphertext
// cannot prove is refused, and so is another spelling of the same bytes. But Vault ignores the context of a key that is not derived, and its
// clients send one all the same: those must have the right without it, too.
func vaultContext(r *gate.Request, k *catalog.Key, s source, derived bool) (context, associated []byte, err error) {
	for name, text := range s.context {
		value, err := base64.StdEncoding.DecodeString(text)
		switch {
		case err != nil || text == "" || base64.StdEncoding.EncodeToString(value) != text:
			return nil, nil, invalidCiphertext()
		case name == kms.VaultContext:
			context = value
		case name == kms.VaultAssociatedData:
			associated = value
		default:
			return nil, nil, invalidCiphertext()
		}
	}
	if context != nil && !derived {
		proven := maps.Clone(s.context)
		delete(proven, kms.VaultContext)
		ref, _ := r.ParseKey(s.key) // checked
		err = r.AllowKey(k, s.action, ref.Alias, proven)
	}
	return context, associated, err
}
