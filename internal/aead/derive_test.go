package aead

import (
	"bytes"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"testing"
)

func TestDeriveIsHKDF(t *testing.T) {
	for saltLength := range saltSize + 1 {
		for infoLength := range 400 {
			random := make([]byte, KeySize+saltLength+infoLength)
			rand.Read(random)
			key, salt, info := random[:KeySize], random[KeySize:][:saltLength], random[KeySize+saltLength:]
			var got derivation
			want, _ := hkdf.Key(sha256.New, key, salt, "label\x00"+string(info), len(got))
			if err := got.derive(key, salt, "label", info); err != nil || !bytes.Equal(got[:], want) {
				t.Fatalf("salt of %d, info of %d bytes: %x, want %x (%v)", saltLength, infoLength, got, want, err)
			}
		}
	}
}
