package material

import (
	"bytes"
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
