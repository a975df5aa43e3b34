package material

import (
	"crypto"
	"crypto/hmac"
	"fmt"
	"hash"
	"slices"

	// These imports register the hashes for crypto.Hash.New.
	_ "crypto/sha256"
	_ "crypto/sha512"

	"github.com/lockstep-kms/lockstep/kms"
)

// macSize returns the length of generated material for an HMAC spec, which is the length of the digest.
func macSize(spec kms.KeySpec) int {
	switch spec {
	case kms.HMAC224:
		return 28
	case kms.HMAC256:
		return 32
	case kms.HMAC384:
		return 48
	default:
		return 64
	}
}

// maxMacKey is the maximum length in bytes of imported HMAC material.
const maxMacKey = 128

// checkMacKey rejects the key lengths that AWS KMS does not import: shorter than the digest, or longer than 1,024 bits.
func checkMacKey(spec kms.KeySpec, key []byte) error {
	if n := len(key); n < macSize(spec) || n > maxMacKey {
		return fmt.Errorf("%s material has %d bytes instead of %d to %d", spec, n, macSize(spec), maxMacKey)
	}
	return nil
}

// Mac returns the untruncated HMAC of a message. Errors: CodeInvalidKeyUsage for an algorithm that the spec does not
// support, CodeSealed.
func (k *Key) Mac(a kms.MacAlgorithm, message []byte) ([]byte, error) {
	if s, ok := k.spec.Spec(); !ok || !slices.Contains(s.Mac, a) {
		return nil, errAlgorithm(a, k.spec)
	}
	if err := k.rlockIfOpen(); err != nil {
		return nil, err
	}
	defer k.mu.RUnlock()
	h := hmac.New(macHash(a), k.plain)
	h.Write(message)
	return h.Sum(nil), nil
}

// VerifyMac checks the MAC of a message in constant time. A wrong or truncated MAC gives CodeInvalidMac. The other
// errors are those of Mac.
func (k *Key) VerifyMac(a kms.MacAlgorithm, message, mac []byte) error {
	want, err := k.Mac(a, message)
	if err != nil {
		return err
	}
	if !hmac.Equal(want, mac) {
		return errMac()
	}
	return nil
}

func errMac() error {
	return kms.Errorf(kms.CodeInvalidMac, "The MAC is not valid for this message and key.")
}

func macHash(a kms.MacAlgorithm) func() hash.Hash {
	switch a {
	case kms.HMACSHA224:
		return crypto.SHA224.New
	case kms.HMACSHA256:
		return crypto.SHA256.New
	case kms.HMACSHA384:
		return crypto.SHA384.New
	default:
		return crypto.SHA512.New
	}
}
