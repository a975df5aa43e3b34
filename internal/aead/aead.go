// Package aead implements the only authenticated encryption scheme in Lockstep. Records, wrapped keys and ciphertexts
// all use it, so there is only one construction to review.
//
// It provides confidentiality and integrity of the plaintext, and integrity of label, info and aad. A 32-byte key can
// encrypt any number of messages, because each message has its own derived key. The scheme is also key-committing: an
// encrypted message, called a body, decrypts under only one key. It does not hide the plaintext's length or detect
// replays. Use label, info and aad to restrict what a body may be used for.
//
// The most important invariant is that all failures look the same. A modified body, or a wrong key, label, info or aad,
// gives ErrOpen and no plaintext.
//
// A body has this layout, with lengths in bytes:
//
//	+---------+---------------+-------+-----------------+--------+
//	| salt 32 | commitment 32 | iv 12 | ciphertext      | tag 16 |
//	+---------+---------------+-------+-----------------+--------+
//
//	derived            = HKDF-SHA256(ikm: key, salt: salt, info: label | 0x00 | info), 64 bytes
//	encryption key     = derived[0:32]
//	commitment         = derived[32:64]
//	ciphertext and tag = AES-256-GCM(encryption key, iv, aad, plaintext)
//
// The salt and iv are random. A label contains no zero byte, so label | 0x00 | info is unambiguous.
//
// SealCompact produces a shorter format with weaker guarantees, for a protocol that has no space for these fields.
package aead

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"slices"
)

// Sizes in bytes.
const (
	KeySize        = 32
	saltSize       = 32
	commitmentSize = 32
	ivSize         = 12
	tagSize        = 16
	prefixSize     = saltSize + commitmentSize

	// Overhead is how much longer the output of Seal is than its plaintext.
	Overhead = prefixSize + ivSize + tagSize
)

// ErrOpen is the error that Open returns for every encrypted message that fails to decrypt.
var ErrOpen = errors.New("aead: the data cannot be decrypted")

// These errors indicate a programming mistake. External input cannot cause them.
var (
	errKeySize = errors.New("aead: the key is not 32 bytes")
	errLabel   = errors.New("aead: a label is empty or has a zero byte")
)

// Seal encrypts plaintext with key and appends the result to dst. The result is Overhead bytes longer than plaintext.
// label names the purpose, for domain separation. info is bound to the derived key, and aad is authenticated along with
// the plaintext. plaintext and aad must not overlap the spare capacity of dst.
func Seal(dst, key []byte, label string, info, aad, plaintext []byte) ([]byte, error) {
	if len(key) != KeySize {
		return nil, errKeySize
	}
	dst = slices.Grow(dst, Overhead+len(plaintext))
	start := len(dst)
	dst = dst[:start+prefixSize]
	salt := dst[start : start+saltSize]
	rand.Read(salt)
	derived, err := derive(key, salt, label, info)
	if err != nil {
		return nil, err
	}
	defer clear(derived)
	copy(dst[start+saltSize:], derived[KeySize:])
	gcm, err := newGCM(derived[:KeySize])
	if err != nil {
		return nil, err
	}
	return gcm.Seal(dst, nil, plaintext, aad), nil
}

// Open decrypts a body that Seal produced with the same key, label, info and aad, and appends the plaintext to dst. If
// the body fails to decrypt, the error is always ErrOpen.
func Open(dst, key []byte, label string, info, aad, body []byte) ([]byte, error) {
	if len(key) != KeySize {
		return nil, errKeySize
	}
	if len(body) < Overhead {
		return nil, ErrOpen
	}
	derived, err := derive(key, body[:saltSize], label, info)
	if err != nil {
		return nil, err
	}
	defer clear(derived)
	if subtle.ConstantTimeCompare(derived[KeySize:], body[saltSize:prefixSize]) != 1 {
		return nil, ErrOpen
	}
	gcm, err := newGCM(derived[:KeySize])
	if err != nil {
		return nil, err
	}
	out, err := gcm.Open(dst, nil, body[prefixSize:], aad)
	if err != nil {
		return nil, ErrOpen
	}
	return out, nil
}

// newGCM returns an AES-256-GCM cipher that generates a random iv for each Seal and prepends it to the ciphertext. This
// is the only form that GODEBUG=fips140=only allows.
func newGCM(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}
