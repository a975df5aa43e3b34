package aead

import (
	"crypto/rand"
	"crypto/subtle"
	"slices"
)

// Sizes of the parts of SealCompact's output, in bytes.
const (
	CompactCommitmentSize = 15
	CompactIVSize         = 4 + ivSize // salt | iv
	CompactTagSize        = tagSize

	// CompactOverhead is how much longer the output of SealCompact is than its plaintext.
	CompactOverhead = CompactCommitmentSize + CompactIVSize + CompactTagSize
)

// SealCompact is like Seal, for a protocol that has no space for Seal's overhead. Its output is CompactOverhead bytes
// longer than plaintext. label and info are bound as in Seal, and AES-256-GCM authenticates aad | commitment along with
// the plaintext:
//
//	+---------------+--------+-------+------------+--------+
//	| commitment 15 | salt 4 | iv 12 | ciphertext | tag 16 |
//	+---------------+--------+-------+------------+--------+
//
//	derived            = HKDF-SHA256(ikm: key, salt: salt, info: label | 0x00 | info), 64 bytes
//	encryption key     = derived[0:32]
//	commitment         = derived[32:47]
//	ciphertext and tag = AES-256-GCM(encryption key, iv, aad | commitment, plaintext)
//
// The guarantees are weaker than Seal's. The salt and iv have only 16 random bytes together. If one key encrypts 2^48
// messages, the probability that any two share both salt and iv is 2^-33. Constructing a body that decrypts under two
// keys takes 2^60 work instead of 2^128.
func SealCompact(dst, key []byte, label string, info, aad, plaintext []byte) ([]byte, error) {
	if len(key) != KeySize {
		return nil, errKeySize
	}
	dst = slices.Grow(dst, CompactOverhead+len(plaintext))
	start := len(dst)
	dst = dst[:start+CompactCommitmentSize+CompactIVSize-ivSize]
	commitment, salt := dst[start:start+CompactCommitmentSize], dst[start+CompactCommitmentSize:]
	rand.Read(salt)
	derived, err := derive(key, salt, label, info)
	if err != nil {
		return nil, err
	}
	defer clear(derived)
	copy(commitment, derived[KeySize:])
	gcm, err := newGCM(derived[:KeySize])
	if err != nil {
		return nil, err
	}
	return gcm.Seal(dst, nil, plaintext, slices.Concat(aad, commitment)), nil
}

// OpenCompact is like Open, for a body that SealCompact produced.
func OpenCompact(dst, key []byte, label string, info, aad, body []byte) ([]byte, error) {
	if len(key) != KeySize {
		return nil, errKeySize
	}
	if len(body) < CompactOverhead {
		return nil, ErrOpen
	}
	commitment, salted := body[:CompactCommitmentSize], body[CompactCommitmentSize:]
	salt, sealed := salted[:CompactIVSize-ivSize], salted[CompactIVSize-ivSize:]
	derived, err := derive(key, salt, label, info)
	if err != nil {
		return nil, err
	}
	defer clear(derived)
	if subtle.ConstantTimeCompare(derived[KeySize:KeySize+CompactCommitmentSize], commitment) != 1 {
		return nil, ErrOpen
	}
	gcm, err := newGCM(derived[:KeySize])
	if err != nil {
		return nil, err
	}
	out, err := gcm.Open(dst, nil, sealed, slices.Concat(aad, commitment))
	if err != nil {
		return nil, ErrOpen
	}
	return out, nil
}
