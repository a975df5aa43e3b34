package material

import (
	"crypto"
	"crypto/ed25519"
	"crypto/fips140"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"fmt"

	_ "crypto/sha3" // Vault's clients can name SHA-3.

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// This file has the uses of material that Vault's API offers and AWS's does not. DESIGN.md describes them.

const (
	hmacLabel = "lockstep/hmac/v1"

	// These are the shortest and the longest HMAC key of Vault, in bytes.
	minVaultHMACKey = 32
	maxVaultHMACKey = 512
)

// deriveHMACKey returns the key for HMACs under k, whose stored encoding is plain.
func (k *Key) deriveHMACKey(plain []byte) (secret.Bytes, error) {
	if isMacSpec(k.spec) {
		return cloneSecret(plain), nil
	}
	// One RSA key has several encodings, and a second import may bring another. Its smaller factor is always the same.
	if private, ok := k.private.(*rsaKey); ok {
		p, q := private.key.Primes[0], private.key.Primes[1]
		if q.Cmp(p) < 0 {
			p = q
		}
		plain = p.Bytes()
		defer clear(plain)
	}
	return hkdf.Key(sha256.New, plain, []byte(hmacLabel), hmacLabel, sha256.Size)
}

func isMacSpec(spec kms.KeySpec) bool {
	return spec == kms.HMAC224 || spec == kms.HMAC256 || spec == kms.HMAC384 || spec == kms.HMAC512
}

// OpenMoved is like Open, for material that was moved from Vault together with hmacKey. If that is empty, the handle
// makes no HMACs, because they would differ from Vault's. Material of an HMAC spec is its own HMAC key.
func OpenMoved(spec kms.KeySpec, plain, hmacKey []byte) (*Key, error) {
	k, err := Open(spec, plain)
	if err == nil && (len(hmacKey) > 0 || !isMacSpec(spec)) {
		k.hmacKey.Wipe()
		k.hmacKey = cloneSecret(hmacKey)
	}
	return k, err
}

// CheckVaultHMACKey returns CodeIncorrectKeyMaterial unless key has the length of one of Vault's HMAC keys.
func CheckVaultHMACKey(key []byte) error {
	if len(key) < minVaultHMACKey || len(key) > maxVaultHMACKey {
		return errImport(kms.HMAC256, fmt.Errorf("the HMAC key from Vault has an invalid length (%d bytes)", len(key)))
	}
	return nil
}

// ParseLongVaultHMACKey returns the stored encoding of an HMAC_256 key that is too long for ParseImport, or nil for any
// other key. The encoding is the key's digest, which gives the same HMACs with SHA-256 (RFC 2104, section 2).
func ParseLongVaultHMACKey(spec kms.KeySpec, key []byte) secret.Bytes {
	if spec != kms.HMAC256 || len(key) <= maxMacKey || len(key) > maxVaultHMACKey {
		return nil
	}
	sum := sha256.Sum256(key)
	defer clear(sum[:])
	return cloneSecret(sum[:])
}

// CheckHash returns CodeUnsupported for a hash that FIPS mode forbids.
func CheckHash(h crypto.Hash) error {
	if h == crypto.SHA1 {
		return refuseSHA1(h.String())
	}
	return nil
}

// HMAC returns the HMAC of a message under the material's HMAC key, for any spec. The hash must have passed CheckHash.
// Errors: CodeValidation if the HMAC key stayed in Vault, CodeSealed.
func (k *Key) HMAC(h crypto.Hash, message []byte) ([]byte, error) {
	if err := k.rlockIfOpen(); err != nil {
		return nil, err
	}
	defer k.mu.RUnlock()
	if len(k.hmacKey) == 0 {
		return nil, kms.Errorf(kms.CodeValidation, "This version was migrated from Vault without its HMAC key. "+
			"Import the HMAC key with 'lockstep migrate vault --hmac'. If you do not need to verify or reproduce "+
			"HMACs from Vault, rotate the key instead.")
	}
	mac := hmac.New(h.New, k.hmacKey)
	mac.Write(message)
	return mac.Sum(nil), nil
}

// VerifyHMAC checks a result of HMAC in constant time. A wrong one gives CodeInvalidMac.
func (k *Key) VerifyHMAC(h crypto.Hash, message, mac []byte) error {
	want, err := k.HMAC(h, message)
	if err == nil && !hmac.Equal(want, mac) {
		return errMac()
	}
	return err
}

// RSAScheme names the form of an RSA signature.
type RSAScheme struct {
	Hash       crypto.Hash // 0 for a PKCS #1 v1.5 signature that names no hash
	PKCS1      bool        // PKCS #1 v1.5 instead of PSS
	SaltLength int         // as in rsa.PSSOptions
}

// SignRSA signs a digest with material of an RSA spec. A scheme that does not fit the key gives CodeValidation.
func (k *Key) SignRSA(s RSAScheme, digest []byte) (signature []byte, err error) {
	if err := k.rlockIfOpen(); err != nil {
		return nil, err
	}
	defer k.mu.RUnlock()
	key := k.private.(*rsaKey).key
	switch {
	case s.Hash == 0 || s.Hash == crypto.SHA1:
		return nil, kms.Errorf(kms.CodeValidation, "A new signature needs a SHA-2 or SHA-3 hash.")
	case s.PKCS1:
		signature, err = rsa.SignPKCS1v15(nil, key, s.Hash, digest)
	case s.SaltLength > key.Size():
		err = rsa.ErrMessageTooLong
	default:
		signature, err = rsa.SignPSS(rand.Reader, key, s.Hash, digest, &rsa.PSSOptions{SaltLength: s.SaltLength})
	}
	if err != nil {
		return nil, kms.Errorf(kms.CodeValidation, "The key cannot sign with this hash and salt_length.").WithCause(err)
	}
	return signature, nil
}

// VerifyRSA verifies the signature of a digest with material of an RSA spec. A wrong one gives CodeInvalidSignature,
// and a scheme that fips140=only forbids gives CodeUnsupported.
func (k *Key) VerifyRSA(s RSAScheme, digest, signature []byte) (err error) {
	// The library would panic without a hash, and call a valid signature with a long salt invalid.
	if fips140.Enforced() && (s.Hash == 0 || !s.PKCS1 && s.SaltLength > s.Hash.Size()) {
		return kms.Errorf(kms.CodeUnsupported,
			"An RSA signature without a hash, or with a salt longer than its hash, is not available in FIPS mode.")
	}
	if err := k.rlockIfOpen(); err != nil {
		return err
	}
	defer k.mu.RUnlock()
	public := &k.private.(*rsaKey).key.PublicKey
	if s.PKCS1 {
		err = rsa.VerifyPKCS1v15(public, s.Hash, digest, signature)
	} else {
		err = rsa.VerifyPSS(public, s.Hash, digest, signature, &rsa.PSSOptions{SaltLength: s.SaltLength})
	}
	if err != nil {
		return errSignature()
	}
	return nil
}

// DeriveEd25519 returns the key that Vault derives from material of the Ed25519 spec for a context. The caller must
// wipe it.
func (k *Key) DeriveEd25519(context []byte) (*Key, error) {
	if err := k.rlockIfOpen(); err != nil {
		return nil, err
	}
	defer k.mu.RUnlock()
	seed, err := hkdf.Key(sha256.New, k.private.(*edKey).key, nil, string(context), ed25519.SeedSize)
	if err != nil {
		return nil, err
	}
	defer clear(seed)
	return &Key{spec: k.spec, usable: true, private: &edKey{ed25519.NewKeyFromSeed(seed)}}, nil
}
