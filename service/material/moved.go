package material

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"slices"

	"golang.org/x/crypto/chacha20poly1305"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// VaultOverhead is the minimum number of bytes by which a Vault ciphertext is longer than its plaintext.
const VaultOverhead = 12 + 16

// vaultKeySize returns the key length of a Vault cipher, or an error if the cipher is not supported.
func vaultKeySize(name string) (int, error) {
	switch {
	case name == kms.VaultAES128:
		return 16, nil
	case name == kms.VaultAES256:
		return 32, nil
	case name != kms.VaultChaCha && name != kms.VaultXChaCha:
		return 0, kms.Errorf(kms.CodeValidation,
			"Symmetric material from Vault must specify its cipher, such as %s.", kms.VaultAES256)
	case FIPS():
		return 0, kms.Errorf(kms.CodeUnsupported, "The cipher %s is not available in FIPS mode.", name)
	}
	return chacha20poly1305.KeySize, nil
}

// ParseVault is like ParseImport, but for a symmetric key from Vault. An AES-128 key is padded with zeros.
func ParseVault(cipher string, plain []byte) (secret.Bytes, error) {
	size, err := vaultKeySize(cipher)
	if err != nil {
		return nil, err
	}
	if len(plain) != size {
		return nil, errImport(kms.SymmetricDefault, fmt.Errorf("the key has the wrong length (%d bytes) for the "+
			"cipher %s", len(plain), cipher))
	}
	stored := make(secret.Bytes, SymmetricSize)
	copy(stored, plain)
	return stored, nil
}

// DecryptVault decrypts a ciphertext that Vault's transit engine made with this material (see DESIGN.md). This package
// never encrypts in that format. context is ignored unless the key uses derivation. The errors are those of Decrypt.
func (k *Key) DecryptVault(form kms.VaultForm, ciphertext, context, associated []byte) ([]byte, error) {
	if k.spec != kms.SymmetricDefault {
		return nil, errAlgorithm(kms.AlgorithmSymmetricDefault, k.spec)
	}
	size, err := vaultKeySize(form.Cipher)
	if err != nil {
		return nil, err
	}
	if err := k.rlockIfOpen(); err != nil {
		return nil, err
	}
	defer k.mu.RUnlock()
	key, err := deriveVault(form.KDF, k.plain[:size], context)
	if err != nil {
		return nil, err
	}
	defer secret.Wipe(key)
	a, err := vaultAEAD(form.Cipher, key)
	if err != nil {
		return nil, err
	}
	if len(ciphertext) < a.NonceSize() {
		return nil, errInvalidCiphertext()
	}
	plaintext, err := a.Open(nil, ciphertext[:a.NonceSize()], ciphertext[a.NonceSize():], associated)
	if err != nil {
		return nil, errInvalidCiphertext()
	}
	return plaintext, nil
}

// deriveVault derives the key for a context. The caller must wipe the result.
func deriveVault(kdf string, key, context []byte) ([]byte, error) {
	switch kdf {
	case "":
		return cloneSecret(key), nil
	case kms.VaultHKDF:
		return hkdf.Key(sha256.New, key, nil, string(context), len(key))
	case kms.VaultCounterKDF:
		h := hmac.New(sha256.New, key)
		// The input is a 32-bit counter of 0, the context, and the output length in bits (256).
		h.Write(slices.Concat([]byte{0, 0, 0, 0}, context, []byte{0, 0, 1, 0}))
		return h.Sum(nil), nil
	}
	return nil, errUnusable(fmt.Errorf("unknown key derivation function %s", kdf))
}

func vaultAEAD(name string, key []byte) (cipher.AEAD, error) {
	switch name {
	case kms.VaultChaCha:
		return chacha20poly1305.New(key)
	case kms.VaultXChaCha:
		return chacha20poly1305.NewX(key)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	// NewGCMWithRandomNonce is allowed in FIPS mode. Its Open reads the nonce from the start of the ciphertext.
	return cipher.NewGCMWithRandomNonce(block)
}
