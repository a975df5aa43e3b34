package material

import (
	"encoding/base64"
	"testing"

	"golang.org/x/crypto/chacha20poly1305"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestVaultVectors(t *testing.T) {
	plain, _ := base64.StdEncoding.DecodeString("AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=")
	k, err := Open(kms.SymmetricDefault, plain)
	if err != nil {
		t.Fatal(err)
	}
	type vector struct{ cipher, kdf, context, associated, text string }
	vectors := []vector{
		{kms.VaultAES256, "", "", "", "AAECAwQFBgcICQoLL2e6d6onl/81O4oEbSgjbc2dBXu7"},
		{kms.VaultAES256, "", "", "ad", "AAECAwQFBgcICQoLL2e6d6o4IV1oBkU6J6MzbhJ0gX65"},
		{kms.VaultAES256, kms.VaultHKDF, "ctx", "", "AAECAwQFBgcICQoLG9pIFw/+G6rfAYw0aw664L3d18GN"},
		{kms.VaultAES256, kms.VaultHKDF, "ctx", "", "lWKSXdmbVSRfvnjOQq3bSZxF/6PpMLWQhccjS5lezPYT"}, // convergent
	}
	if !FIPS() {
		x, _ := chacha20poly1305.NewX(plain)
		nonce := randomBytes(x.NonceSize())
		vectors = append(vectors, vector{cipher: kms.VaultXChaCha, text: base64.StdEncoding.EncodeToString(x.Seal(nonce, nonce, []byte("hello"), nil))})
	}
	for _, v := range vectors {
		open := func(ciphertext []byte) ([]byte, error) {
			return k.DecryptVault(kms.VaultForm{Cipher: v.cipher, KDF: v.kdf}, ciphertext, []byte(v.context), []byte(v.associated))
		}
		ciphertext, _ := base64.StdEncoding.DecodeString(v.text)
		if got, err := open(ciphertext); string(got) != "hello" {
			t.Errorf("%v: %q, %v", v, got, err)
		}
		for i := range ciphertext {
			flipped := cloneSecret(ciphertext)
			flipped[i] ^= 1
			for _, wrong := range [][]byte{flipped, ciphertext[:i]} {
				if _, err := open(wrong); kms.CodeOf(err) != kms.CodeInvalidCiphertext {
					t.Errorf("%v as %x: %v", v, wrong, err)
				}
			}
		}
	}
}
