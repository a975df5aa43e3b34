package material

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/json"
	"os"
	"slices"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

type externalVector struct {
	Material, ExternalKey, Plaintext, Ciphertext []byte
	Context                                      map[string]string
}

func externalVectors(t testing.TB) (all []externalVector) {
	text, err := os.ReadFile("testdata/external_v1.json")
	if err != nil || json.Unmarshal(text, &all) != nil || len(all) == 0 {
		t.Fatalf("no vectors: %v", err)
	}
	return all
}

func (v externalVector) layer() InnerLayer {
	key, _ := Open(kms.SymmetricDefault, v.Material)
	header, _ := ParseHeader(v.Ciphertext)
	return NewInnerLayer(key, header)
}

// open removes the outer layer as the XKS specification tells a proxy to, and then the inner layer.
func (v externalVector) open(ciphertext []byte) ([]byte, error) {
	o, aad, err := v.layer().Parse(v.Context, ciphertext)
	if err != nil {
		return nil, err
	}
	block, _ := aes.NewCipher(v.ExternalKey)
	gcm, _ := cipher.NewGCMWithNonceSize(block, len(o.IV))
	inner, err := gcm.Open(nil, o.IV, slices.Concat(o.Ciphertext, o.Tag),
		slices.Concat([]byte{0, byte(len(aad))}, aad, []byte{byte(len(o.Metadata))}, o.Metadata))
	if err != nil {
		return nil, err
	}
	return v.layer().Open(aad, inner)
}

func TestExternalGolden(t *testing.T) {
	for i, v := range externalVectors(t) {
		if got, err := v.open(v.Ciphertext); err != nil || !bytes.Equal(got, v.Plaintext) {
			t.Errorf("vector %d: %q, %v", i, got, err)
		}
		o, _, _ := v.layer().Parse(v.Context, v.Ciphertext)
		made, err := v.layer().Encrypt(v.Context, v.Plaintext, func(_, _ []byte) (OuterLayer, error) { return o, nil })
		copy(made[HeaderSize:][:externalNonceSize], v.Ciphertext[HeaderSize:])
		if !bytes.Equal(made, v.Ciphertext) {
			t.Errorf("vector %d is laid out as %x, %v", i, made, err)
		}
		v.Material[0] ^= 1
		if _, err := v.open(v.Ciphertext); kms.CodeOf(err) != kms.CodeInvalidCiphertext {
			t.Errorf("vector %d with the external key alone: %v", i, err)
		}
	}
}

func FuzzExternal(f *testing.F) {
	v := externalVectors(f)[1]
	for i := range HeaderSize + externalNonceSize + 3 {
		changed := bytes.Clone(v.Ciphertext)
		changed[i] ^= 0x81
		f.Add(changed)
		f.Add(v.Ciphertext[:4*i])
	}
	f.Fuzz(func(t *testing.T, ciphertext []byte) {
		if _, err := v.open(ciphertext); (err == nil) != bytes.Equal(ciphertext, v.Ciphertext) {
			t.Errorf("%x: %v", ciphertext, err)
		}
	})
}
