package material

import (
	"crypto/rand"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// Key is a handle on the decrypted material of one key version. It is safe for concurrent use. Wipe waits for calls in
// progress, and later calls fail.
type Key struct {
	spec kms.KeySpec // immutable after Open

	mu      sync.RWMutex
	usable  bool         // guarded by mu; false once wiped
	plain   secret.Bytes // guarded by mu; SYMMETRIC_DEFAULT and HMAC only
	private privateKey   // guarded by mu; the asymmetric specs only
	hmacKey secret.Bytes // guarded by mu; see Key.HMAC
}

// privateKey is the parsed private key of an asymmetric key spec. To sign, decrypt or agree on a secret, a method of
// Key converts it to a signer or to a concrete key type. That type assertion is safe, because the method first checks
// that the key spec supports the operation.
type privateKey interface {
	encode() (secret.Bytes, error) // the stored encoding
	spki() ([]byte, error)         // the public key, DER SubjectPublicKeyInfo
	wipe()                         // overwrites as much of the key as Go allows
}

// Generate returns new random material for a spec in its stored encoding, which DESIGN.md describes. The caller must
// wipe it. Errors: CodeUnsupported for SM2 and, in FIPS mode, for specs that AllowedFIPS rejects.
func Generate(spec kms.KeySpec) (secret.Bytes, error) {
	if err := CheckSupported(spec); err != nil {
		return nil, err
	}
	switch spec {
	case kms.SymmetricDefault:
		return randomBytes(SymmetricSize), nil
	case kms.HMAC224, kms.HMAC256, kms.HMAC384, kms.HMAC512:
		return randomBytes(macSize(spec)), nil
	case kms.MLDSA44, kms.MLDSA65, kms.MLDSA87:
		return randomBytes(mldsaSeedSize), nil
	case kms.MLKEM512, kms.MLKEM768, kms.MLKEM1024:
		return randomBytes(mlkemSeedSize), nil
	}
	p, err := generatePrivate(spec)
	if err != nil {
		return nil, err
	}
	defer p.wipe()
	return p.encode()
}

// generatePrivate returns a new private key of one of kms.DataKeyPairSpecs. The key is only for encoding; Open makes
// a usable key from the encoding.
func generatePrivate(spec kms.KeySpec) (privateKey, error) {
	switch spec {
	case kms.RSA2048, kms.RSA3072, kms.RSA4096:
		return generateRSA(rsaBits(spec))
	case kms.ECCNISTP256, kms.ECCNISTP384, kms.ECCNISTP521:
		return generateNIST(spec)
	case kms.ECCSECGP256K1:
		return generateKoblitz()
	case kms.ECCNISTEdwards25519:
		return generateEd25519()
	case kms.MLKEM512, kms.MLKEM768, kms.MLKEM1024:
		seed := randomBytes(mlkemSeedSize)
		defer seed.Wipe()
		return parseMLKEM(spec, seed)
	default:
		return nil, fmt.Errorf("material: cannot generate keys of spec %s", spec)
	}
}

// Open returns a handle on a copy of the material. The parameter plain holds the material in its stored encoding.
// Private keys are parsed once, here. Unusable material gives CodeUnavailable with a cause. In FIPS mode, a spec that
// AllowedFIPS rejects gives CodeUnsupported. The caller remains responsible for wiping plain.
func Open(spec kms.KeySpec, plain []byte) (*Key, error) {
	if _, known := spec.Spec(); !known {
		return nil, errUnusable(fmt.Errorf("unknown key spec %s", spec))
	}
	if err := CheckSupported(spec); err != nil {
		return nil, err
	}
	k := &Key{spec: spec, usable: true}
	var err error
	switch spec {
	case kms.SymmetricDefault:
		if len(plain) != SymmetricSize {
			return nil, errUnusable(fmt.Errorf("symmetric material has %d bytes instead of %d", len(plain), SymmetricSize))
		}
		k.plain = cloneSecret(plain)
	case kms.HMAC224, kms.HMAC256, kms.HMAC384, kms.HMAC512:
		if err := checkMacKey(spec, plain); err != nil {
			return nil, errUnusable(err)
		}
		k.plain = cloneSecret(plain)
	default:
		if k.private, err = parsePrivate(spec, plain); err != nil {
			return nil, errUnusable(err)
		}
	}
	if k.hmacKey, err = k.deriveHMACKey(plain); err != nil {
		k.Wipe()
		return nil, errUnusable(err)
	}
	return k, nil
}

// parsePrivate parses the stored encoding of an asymmetric spec's private key. For RSA and elliptic curves, this is
// also the import format.
func parsePrivate(spec kms.KeySpec, encoding []byte) (privateKey, error) {
	switch spec {
	case kms.RSA2048, kms.RSA3072, kms.RSA4096:
		return parseRSA(rsaBits(spec), encoding)
	case kms.ECCNISTP256, kms.ECCNISTP384, kms.ECCNISTP521:
		return parseNIST(spec, encoding)
	case kms.ECCSECGP256K1:
		return parseKoblitz(encoding)
	case kms.ECCNISTEdwards25519:
		return parseEd25519(encoding)
	case kms.MLDSA44, kms.MLDSA65, kms.MLDSA87:
		return parseMLDSA(spec, encoding)
	case kms.MLKEM512, kms.MLKEM768, kms.MLKEM1024:
		return parseMLKEM(spec, encoding)
	default:
		return nil, fmt.Errorf("spec %s has no private key", spec)
	}
}

// Spec returns the spec that the handle was opened with.
func (k *Key) Spec() kms.KeySpec { return k.spec }

// PublicKey returns the public key as a DER SubjectPublicKeyInfo. It returns CodeUnsupported if the spec has no public
// key.
func (k *Key) PublicKey() ([]byte, error) {
	if err := k.rlockIfOpen(); err != nil {
		return nil, err
	}
	defer k.mu.RUnlock()
	if k.private == nil {
		return nil, kms.Errorf(kms.CodeUnsupported, "Key spec %s has no public key.", k.spec)
	}
	return k.private.spki()
}

// Wipe waits until no call uses the material and overwrites it. It may be called more than once.
func (k *Key) Wipe() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.usable = false
	k.plain.Wipe()
	k.hmacKey.Wipe()
	k.plain, k.hmacKey = nil, nil
	if k.private != nil {
		k.private.wipe()
		k.private = nil
	}
}

// rlockIfOpen read-locks k.mu, so that the material cannot be wiped while it is in use. The caller must release the
// lock. If the key is already wiped, rlockIfOpen returns CodeSealed and does not hold the lock.
func (k *Key) rlockIfOpen() error {
	k.mu.RLock()
	if !k.usable {
		k.mu.RUnlock()
		return errWiped()
	}
	return nil
}

// Format writes "[redacted]" for every verb. Otherwise fmt would print the material in the unexported fields.
func (k *Key) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, redacted) }

// LogValue returns "[redacted]", so that the material is never logged.
func (k *Key) LogValue() slog.Value { return slog.StringValue(redacted) }

const redacted = "[redacted]"

// CheckSupported returns an error for a spec that this package does not support: SM2, unknown specs, and in FIPS mode
// the specs that the FIPS module does not cover.
func CheckSupported(spec kms.KeySpec) error {
	switch _, known := spec.Spec(); {
	case !known && slices.Contains(kms.KeySpecs, spec):
		return kms.Errorf(kms.CodeUnsupported, "Key spec %s is not supported.", spec)
	case !known:
		return kms.Errorf(kms.CodeValidation, "There is no key spec %q.", spec)
	case FIPS() && !AllowedFIPS(spec):
		return kms.Errorf(kms.CodeUnsupported, "Key spec %s is not available in FIPS mode.", spec)
	}
	return nil
}

func randomBytes(size int) secret.Bytes {
	b := make(secret.Bytes, size)
	rand.Read(b) // rand.Read never returns an error. It crashes the process instead.
	return b
}

func cloneSecret(b []byte) secret.Bytes { return append(make(secret.Bytes, 0, len(b)), b...) }

// errWiped is the error for using material after Wipe.
func errWiped() error {
	return kms.Errorf(kms.CodeSealed, "This node is sealed.")
}

// errUnusable is the error for stored material that is malformed.
func errUnusable(cause error) error {
	return kms.Errorf(kms.CodeUnavailable, "The key material cannot be used.").WithCause(cause)
}

// errAlgorithm is the error for an algorithm that a key spec does not support.
func errAlgorithm[A ~string](a A, spec kms.KeySpec) error {
	return kms.Errorf(kms.CodeInvalidKeyUsage, "Algorithm %s is incompatible with key spec %s.", string(a), spec)
}
