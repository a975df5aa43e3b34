package material

import (
	"bytes"
	"crypto"
	"crypto/hkdf"
	"crypto/rsa"
	"crypto/sha256"
	"math/big"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

// Users keep their HMACs, so the derivation must never change.
func TestHMACKeyOfRSAComesFromTheSmallerFactor(t *testing.T) {
	want, _ := hkdf.Key(sha256.New, []byte{53}, []byte("lockstep/hmac/v1"), "lockstep/hmac/v1", 32)
	for _, primes := range [][]*big.Int{{big.NewInt(53), big.NewInt(61)}, {big.NewInt(61), big.NewInt(53)}} {
		k := &Key{spec: kms.RSA2048, private: &rsaKey{key: &rsa.PrivateKey{Primes: primes}}}
		if got, err := k.deriveHMACKey(nil); err != nil || !bytes.Equal(got, want) {
			t.Errorf("the factors %v give another key: %v", primes, err)
		}
	}
}

func TestNewRSASignatureNeedsAStrongHash(t *testing.T) {
	plain, err := Generate(kms.RSA2048)
	if err != nil {
		t.Fatal(err)
	}
	for _, hash := range []crypto.Hash{0, crypto.SHA1} {
		_, err := opened(t, kms.RSA2048, plain).SignRSA(RSAScheme{Hash: hash, PKCS1: true}, make([]byte, 20))
		wantCode(t, hash.String(), err, kms.CodeValidation)
	}
}
