package material

import (
	"crypto"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	kwp "github.com/tink-crypto/tink-go/v2/kwp/subtle"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// kekSize is the length in bytes of the AES key (the key encryption key) in RSA_AES_KEY_WRAP.
const kekSize = 32

// GenerateWrappingKey returns a new RSA key pair for encrypting key material that is to be imported. The private key is
// PKCS#8, and the caller must wipe it. The public key is a SubjectPublicKeyInfo. Errors: CodeValidation for a spec that
// is not one of kms.WrappingKeySpecs.
func GenerateWrappingKey(spec kms.KeySpec) (private secret.Bytes, publicSPKI []byte, err error) {
	if !slices.Contains(kms.WrappingKeySpecs, spec) {
		return nil, nil, kms.Errorf(kms.CodeValidation, "Key spec %q is not supported for wrapping keys.", spec)
	}
	pair, err := GeneratePair(spec)
	return pair.Private, pair.Public, err
}

// CheckWrappingAlgorithm returns an error if Unwrap would refuse the algorithm: CodeValidation for an unknown
// algorithm, CodeUnsupported for SHA-1 in FIPS mode.
func CheckWrappingAlgorithm(a kms.WrappingAlgorithm) error {
	if !slices.Contains(kms.WrappingAlgorithms, a) {
		return kms.Errorf(kms.CodeValidation, "There is no wrapping algorithm %q.", a)
	}
	if oaepHash(a) == crypto.SHA1 {
		return refuseSHA1(a)
	}
	return nil
}

// Unwrap decrypts key material that was encrypted under a public key from GenerateWrappingKey:
//
//	RSAES_OAEP_*:       OAEP(material), as long as the modulus
//	RSA_AES_KEY_WRAP_*: OAEP(AES-256 key), as long as the modulus | AES-KWP (RFC 5649) of the material
//
// The caller must wipe the result. Unwrap does not check that an RSA private key was wrapped with RSA_AES_KEY_WRAP. The
// caller checks that, although such a key is too long for plain OAEP anyway.
//
// Every input that fails to decrypt gives the same CodeInvalidCiphertext. The other errors are CodeValidation for an
// unknown algorithm, CodeUnsupported for SHA-1 in FIPS mode, and CodeUnavailable for a private key that did not come
// from GenerateWrappingKey.
func Unwrap(a kms.WrappingAlgorithm, private, wrapped []byte) (secret.Bytes, error) {
	if err := CheckWrappingAlgorithm(a); err != nil {
		return nil, err
	}
	h := oaepHash(a)
	key, err := parseWrappingKey(private)
	if err != nil {
		return nil, errUnusable(err)
	}
	defer key.wipe()
	var plain []byte
	if a == kms.WrapRSAAESSHA1 || a == kms.WrapRSAAESSHA256 {
		plain, err = unwrapAES(key, h, wrapped)
	} else {
		plain, err = key.openOAEP(h, wrapped)
	}
	if err != nil {
		return nil, errInvalidWrapped()
	}
	return plain, nil
}

// parseWrappingKey parses the private key of a wrapping key pair of any supported size.
func parseWrappingKey(private []byte) (*rsaKey, error) {
	k, err := parseAnyRSA(private)
	if err != nil {
		return nil, err
	}
	for _, spec := range kms.WrappingKeySpecs {
		if k.key.N.BitLen() == rsaBits(spec) {
			return k, nil
		}
	}
	k.wipe()
	return nil, errors.New("the RSA key size is not supported for wrapping keys")
}

// unwrapAES decrypts RSA_AES_KEY_WRAP. If the OAEP part fails to decrypt, it continues with a random AES key, so that
// timing does not reveal which of the two parts was wrong.
func unwrapAES(key *rsaKey, h crypto.Hash, wrapped []byte) ([]byte, error) {
	size := key.key.Size()
	if len(wrapped) < size {
		return nil, errors.New("the wrapped key material is shorter than the RSA modulus")
	}
	kek := randomBytes(kekSize)
	defer kek.Wipe()
	opened, oaepErr := key.openOAEP(h, wrapped[:size])
	defer secret.Wipe(opened)
	if len(opened) == kekSize {
		copy(kek, opened)
	} else if oaepErr == nil {
		oaepErr = fmt.Errorf("the AES wrapping key has the wrong length (%d bytes)", len(opened))
	}
	wrapper, err := kwp.NewKWP(kek)
	if err != nil {
		return nil, err
	}
	plain, err := wrapper.Unwrap(wrapped[size:])
	if err = errors.Join(oaepErr, err); err != nil {
		secret.Wipe(plain)
		return nil, err
	}
	return plain, nil
}

// errInvalidWrapped is the error for all encrypted key material that fails to decrypt.
func errInvalidWrapped() error {
	return kms.Errorf(kms.CodeInvalidCiphertext, "The encrypted key material is not valid: it was modified, or "+
		"encrypted with a different wrapping key or algorithm.")
}

// ParseImport parses imported key material and returns its stored encoding, which the caller must wipe. A key has the
// same stored encoding however it was encoded for the import.
//
// The input is raw bytes for SYMMETRIC_DEFAULT (32 bytes) and HMAC (from the digest length to 128 bytes), and PKCS#8
// for RSA and elliptic curves. Any other input gives CodeIncorrectKeyMaterial. A spec whose material cannot be imported
// gives CodeUnsupported.
func ParseImport(spec kms.KeySpec, plain []byte) (secret.Bytes, error) {
	if err := CheckSupported(spec); err != nil {
		return nil, err
	}
	if s, _ := spec.Spec(); !s.Importable {
		return nil, kms.Errorf(kms.CodeUnsupported, "Key material of key spec %s cannot be imported.", spec)
	}
	switch spec {
	case kms.SymmetricDefault:
		if len(plain) != SymmetricSize {
			return nil, errImport(spec, fmt.Errorf("%d bytes", len(plain)))
		}
		return cloneSecret(plain), nil
	case kms.HMAC224, kms.HMAC256, kms.HMAC384, kms.HMAC512:
		if err := checkMacKey(spec, plain); err != nil {
			return nil, errImport(spec, err)
		}
		return cloneSecret(plain), nil
	}
	p, err := parsePrivate(spec, plain)
	if err != nil {
		return nil, errImport(spec, err)
	}
	defer p.wipe()
	if r, ok := p.(*rsaKey); ok {
		if err := r.checkImported(); err != nil {
			return nil, errImport(spec, err)
		}
	}
	return p.encode()
}

func errImport(spec kms.KeySpec, cause error) error {
	return kms.Errorf(kms.CodeIncorrectKeyMaterial,
		"The key material does not match key spec %s.", spec).WithCause(cause)
}

// Fingerprint returns 64 hexadecimal digits that identify the material. They do not depend on who imports the material
// or how it was encoded. Without secretKey, the digits reveal nothing about the material. The fingerprint is an
// HMAC-SHA256 over the spec and the material, or over the spec and the public key for asymmetric specs. plain is the
// stored encoding.
func Fingerprint(secretKey []byte, spec kms.KeySpec, plain []byte) (string, error) {
	k, err := Open(spec, plain)
	if err != nil {
		return "", err
	}
	defer k.Wipe()
	identity := plain
	if k.private != nil {
		if identity, err = k.private.spki(); err != nil {
			return "", err
		}
	}
	h := hmac.New(sha256.New, secretKey)
	for _, part := range [][]byte{[]byte("lockstep/material/fingerprint/v1"), {0}, []byte(spec), {0}, identity} {
		h.Write(part)
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}
