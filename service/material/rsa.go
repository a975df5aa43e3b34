package material

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"slices"

	_ "crypto/sha1" // used only for OAEP, which SHA-1 collisions do not weaken

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// rsaKey is the private key of an RSA spec, with its precomputed CRT values.
type rsaKey struct{ key *rsa.PrivateKey }

func rsaBits(spec kms.KeySpec) int {
	switch spec {
	case kms.RSA2048:
		return 2048
	case kms.RSA3072:
		return 3072
	default:
		return 4096
	}
}

func generateRSA(bits int) (*rsaKey, error) {
	key, err := rsa.GenerateKey(rand.Reader, bits)
	if err != nil {
		return nil, err
	}
	return &rsaKey{key}, nil
}

// parseRSA parses a PKCS#8 RSA key and checks that its modulus has the given number of bits.
func parseRSA(bits int, der []byte) (*rsaKey, error) {
	k, err := parseAnyRSA(der)
	if err != nil {
		return nil, err
	}
	if n := k.key.N.BitLen(); n != bits {
		k.wipe()
		return nil, fmt.Errorf("the RSA key has %d bits instead of %d", n, bits)
	}
	return k, nil
}

// parseAnyRSA parses a PKCS#8 RSA key of any size. The standard library checks that the key's numbers are consistent.
func parseAnyRSA(der []byte) (*rsaKey, error) {
	if err := checkNoTrailingData(der); err != nil {
		return nil, err
	}
	parsed, err := x509.ParsePKCS8PrivateKey(der)
	if err != nil {
		return nil, err
	}
	key, ok := parsed.(*rsa.PrivateKey)
	k := &rsaKey{key}
	switch {
	case !ok:
		return nil, errors.New("not an RSA private key")
	case len(key.Primes) != 2:
		err = fmt.Errorf("the RSA key has %d prime factors instead of 2", len(key.Primes))
	case FIPS() && key.E < 65537:
		err = fmt.Errorf("the RSA public exponent is %d, but FIPS mode requires at least 65537", key.E)
	default:
		return k, nil
	}
	k.wipe()
	return nil, err
}

// checkImported makes the checks that parsing leaves out.
func (k *rsaKey) checkImported() error {
	for _, prime := range k.key.Primes {
		if !prime.ProbablyPrime(0) { // the Baillie-PSW test
			return errors.New("a factor of the RSA modulus is not prime")
		}
	}
	// The certified FIPS module ignores the private exponent of a key with CRT values. Other builds check it, and could
	// not open such a key.
	withoutCRT := rsa.PrivateKey{PublicKey: k.key.PublicKey, D: k.key.D, Primes: k.key.Primes}
	return withoutCRT.Validate()
}

func (k *rsaKey) encode() (secret.Bytes, error) { return x509.MarshalPKCS8PrivateKey(k.key) }

func (k *rsaKey) spki() ([]byte, error) { return x509.MarshalPKIXPublicKey(&k.key.PublicKey) }

func (k *rsaKey) wipe() {
	p := &k.key.Precomputed
	for _, n := range append([]*big.Int{k.key.D, p.Dp, p.Dq, p.Qinv}, k.key.Primes...) {
		if n != nil {
			clear(n.Bits())
		}
	}
	*k.key = rsa.PrivateKey{}
}

// sign produces either a PSS signature with a salt as long as the digest, or a PKCS #1 v1.5 signature.
func (k *rsaKey) sign(a kms.SigningAlgorithm, t kms.MessageType, message []byte) ([]byte, error) {
	h, sum, err := digest(a, t, message)
	if err != nil {
		return nil, err
	}
	if isPSS(a) {
		return rsa.SignPSS(rand.Reader, k.key, h, sum, pssOptions())
	}
	return rsa.SignPKCS1v15(nil, k.key, h, sum)
}

func (k *rsaKey) verify(a kms.SigningAlgorithm, t kms.MessageType, message, signature []byte) error {
	h, sum, err := digest(a, t, message)
	if err != nil {
		return err
	}
	if isPSS(a) {
		err = rsa.VerifyPSS(&k.key.PublicKey, h, sum, signature, pssOptions())
	} else {
		err = rsa.VerifyPKCS1v15(&k.key.PublicKey, h, sum, signature)
	}
	if err != nil {
		return errSignature()
	}
	return nil
}

func isPSS(a kms.SigningAlgorithm) bool {
	return a == kms.RSASSAPSSSHA256 || a == kms.RSASSAPSSSHA384 || a == kms.RSASSAPSSSHA512
}

func pssOptions() *rsa.PSSOptions {
	return &rsa.PSSOptions{SaltLength: rsa.PSSSaltLengthEqualsHash}
}

// MaxOAEP returns the maximum plaintext length for an RSA spec and an OAEP algorithm. It returns 0 for any other spec
// or algorithm.
func MaxOAEP(spec kms.KeySpec, a kms.EncryptionAlgorithm) int {
	if !supportsOAEP(spec, a) {
		return 0
	}
	return rsaBits(spec)/8 - 2*oaepHash(a).Size() - 2
}

func supportsOAEP(spec kms.KeySpec, a kms.EncryptionAlgorithm) bool {
	s, ok := spec.Spec()
	return ok && a != kms.AlgorithmSymmetricDefault && slices.Contains(s.Encryption, a)
}

func oaepHash[A ~string](a A) crypto.Hash {
	switch string(a) {
	case string(kms.RSAESOAEPSHA1), string(kms.WrapRSAAESSHA1):
		return crypto.SHA1
	default:
		return crypto.SHA256
	}
}

// checkOAEP returns an error if the key's spec or FIPS mode does not allow the algorithm. It does not touch the key
// material.
func (k *Key) checkOAEP(a kms.EncryptionAlgorithm) error {
	if !supportsOAEP(k.spec, a) {
		return errAlgorithm(a, k.spec)
	}
	if oaepHash(a) == crypto.SHA1 {
		return refuseSHA1(a)
	}
	return nil
}

// EncryptOAEP encrypts with RSAES-OAEP under the public key, using MGF1 with the algorithm's hash and no label. It adds
// no framing, so anyone with the public key can produce a compatible ciphertext. Errors: CodeInvalidKeyUsage for an
// algorithm that the spec does not support, CodeValidation for more than MaxOAEP bytes, CodeUnsupported for SHA-1 in
// FIPS mode, CodeSealed.
func (k *Key) EncryptOAEP(a kms.EncryptionAlgorithm, plaintext []byte) ([]byte, error) {
	if err := k.checkOAEP(a); err != nil {
		return nil, err
	}
	if limit := MaxOAEP(k.spec, a); len(plaintext) > limit {
		return nil, kms.Errorf(kms.CodeValidation, "Algorithm %s and key spec %s cannot encrypt data larger than %d bytes.", a, k.spec, limit)
	}
	if err := k.rlockIfOpen(); err != nil {
		return nil, err
	}
	defer k.mu.RUnlock()
	return rsa.EncryptOAEP(oaepHash(a).New(), rand.Reader, &k.private.(*rsaKey).key.PublicKey, plaintext, nil)
}

// DecryptOAEP decrypts RSAES-OAEP. Every invalid ciphertext gives the same CodeInvalidCiphertext as Decrypt. The
// private-key operation and the unpadding run in constant time, so there is no padding oracle. A ciphertext is rejected
// early only for reasons that the sender already knows: its length differs from the length of the modulus, or its value
// is not below the modulus.
func (k *Key) DecryptOAEP(a kms.EncryptionAlgorithm, ciphertext []byte) ([]byte, error) {
	if err := k.checkOAEP(a); err != nil {
		return nil, err
	}
	if err := k.rlockIfOpen(); err != nil {
		return nil, err
	}
	defer k.mu.RUnlock()
	plaintext, err := k.private.(*rsaKey).openOAEP(oaepHash(a), ciphertext)
	if err != nil {
		return nil, errInvalidOAEP()
	}
	return plaintext, nil
}

// errInvalidOAEP is the same for every cause, because telling them apart would be a padding oracle.
func errInvalidOAEP() error {
	return kms.Errorf(kms.CodeInvalidCiphertext, "The ciphertext is not valid: it was modified, or encrypted with "+
		"another key, padding, hash or label. OAEP and MGF1 must both use the algorithm's hash. Java uses SHA-1 for "+
		"MGF1 unless it is given an OAEPParameterSpec.")
}

// openOAEP decrypts a ciphertext that is exactly as long as the modulus. RFC 8017 requires that length, but the
// standard library does not enforce it.
func (k *rsaKey) openOAEP(h crypto.Hash, ciphertext []byte) ([]byte, error) {
	if len(ciphertext) != k.key.Size() {
		return nil, rsa.ErrDecryption
	}
	return rsa.DecryptOAEP(h.New(), nil, k.key, ciphertext, nil)
}
