package aead

import (
	"crypto/fips140"
	"crypto/hkdf"
	"crypto/sha256"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/mac"
)

// derivation is encryption key | commitment.
type derivation [KeySize + commitmentSize]byte

// derive fills d by HKDF-SHA256 (RFC 5869).
//
// crypto/hkdf allocates over a kilobyte for that, and leaves the key and what it derives in memory that nobody can wipe. So the three HMACs are
// spelled out here, except in FIPS mode, where the validated module has to derive.
func (d *derivation) derive(key, salt []byte, label string, info []byte) error {
	if label == "" || strings.IndexByte(label, 0) >= 0 {
		return errLabel
	}
	if fips140.Enabled() {
		derived, err := hkdf.Key(sha256.New, key, salt, label+"\x00"+string(info), len(d))
		copy(d[:], derived)
		clear(derived)
		return err
	}
	var extracted [sha256.Size]byte
	first, second := (*[sha256.Size]byte)(d[:]), (*[sha256.Size]byte)(d[sha256.Size:])
	mac.Sum(&extracted, salt, key)
	mac.Sum(first, extracted[:], []byte(label), []byte{0}, info, []byte{1})
	mac.Sum(second, extracted[:], first[:], []byte(label), []byte{0}, info, []byte{2})
	clear(extracted[:])
	return nil
}
