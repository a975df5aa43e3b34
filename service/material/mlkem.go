package material

import (
	"crypto"
	"crypto/mlkem"
	"fmt"
	"slices"

	"github.com/cloudflare/circl/kem/mlkem/mlkem512"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// mlkemSeedSize is the length of the seed d || z (FIPS 203).
const mlkemSeedSize = mlkem.SeedSize

// mlkemKey is the private key of an ML_KEM spec, expanded from its seed.
type mlkemKey struct {
	oidSuffix int // last component of the algorithm's OID, 1 to 3
	seed      secret.Bytes
	key       crypto.Decapsulator
}

func parseMLKEM(spec kms.KeySpec, seed []byte) (*mlkemKey, error) {
	if len(seed) != mlkemSeedSize {
		return nil, fmt.Errorf("the ML-KEM seed has %d bytes instead of %d", len(seed), mlkemSeedSize)
	}
	k := &mlkemKey{seed: cloneSecret(seed)}
	var err error
	switch spec {
	case kms.MLKEM512:
		public, private := mlkem512.NewKeyFromSeed(k.seed)
		k.oidSuffix, k.key = 1, decapsulator512{public, private}
	case kms.MLKEM768:
		k.oidSuffix = 2
		k.key, err = mlkem.NewDecapsulationKey768(seed)
	default:
		k.oidSuffix = 3
		k.key, err = mlkem.NewDecapsulationKey1024(seed)
	}
	return k, err
}

func (k *mlkemKey) encode() (secret.Bytes, error) { return cloneSecret(k.seed), nil }

// spki encodes the public key with the algorithm identifier from RFC 9935.
func (k *mlkemKey) spki() ([]byte, error) {
	return encodeSPKI(nistAlgorithm(4, k.oidSuffix), k.key.Encapsulator().Bytes())
}

// pkcs8 encodes the key in the seed form that RFC 9935 recommends: ML-KEM-PrivateKey ::= CHOICE { seed [0] IMPLICIT
// OCTET STRING (SIZE (64)), ... }.
func (k *mlkemKey) pkcs8() (secret.Bytes, error) {
	choice := append(secret.Bytes{0x80, mlkemSeedSize}, k.seed...)
	defer choice.Wipe()
	return encodePKCS8(nistAlgorithm(4, k.oidSuffix), choice)
}

// wipe overwrites the seed. The expanded key cannot be overwritten, so wipe only drops it.
func (k *mlkemKey) wipe() {
	k.seed.Wipe()
	*k = mlkemKey{}
}

// Encapsulate returns a new shared secret, and a ciphertext from which the private key recovers the secret. Errors:
// CodeInvalidKeyUsage for a spec other than ML-KEM, CodeSealed.
func (k *Key) Encapsulate() (sharedSecret, ciphertext []byte, err error) {
	if err := k.rlockMLKEM(); err != nil {
		return nil, nil, err
	}
	defer k.mu.RUnlock()
	sharedSecret, ciphertext = k.private.(*mlkemKey).key.Encapsulator().Encapsulate()
	return sharedSecret, ciphertext, nil
}

// Decapsulate returns the shared secret of a ciphertext. A ciphertext of the wrong length gives the same
// CodeInvalidCiphertext as Decrypt. A modified ciphertext gives an unrelated secret instead of an error, as FIPS 203
// specifies. The other errors are those of Encapsulate.
func (k *Key) Decapsulate(ciphertext []byte) ([]byte, error) {
	if err := k.rlockMLKEM(); err != nil {
		return nil, err
	}
	defer k.mu.RUnlock()
	shared, err := k.private.(*mlkemKey).key.Decapsulate(ciphertext)
	if err != nil {
		return nil, errInvalidEncapsulation()
	}
	return shared, nil
}

// errInvalidEncapsulation names the only cause: ML-KEM accepts every ciphertext of the right length.
func errInvalidEncapsulation() error {
	return kms.Errorf(kms.CodeInvalidCiphertext,
		"The ciphertext is not valid: it has the wrong length for the key spec.")
}

func (k *Key) rlockMLKEM() error {
	if s, ok := k.spec.Spec(); !ok || !slices.Contains(s.Encapsulation, kms.MLKEM) {
		return errAlgorithm(kms.MLKEM, k.spec)
	}
	return k.rlockIfOpen()
}

// decapsulator512 implements crypto.Decapsulator for ML-KEM-512, which the standard library lacks.
type decapsulator512 struct {
	public  *mlkem512.PublicKey
	private *mlkem512.PrivateKey
}

func (d decapsulator512) Encapsulator() crypto.Encapsulator { return encapsulator512{d.public} }

func (d decapsulator512) Decapsulate(ciphertext []byte) ([]byte, error) {
	if len(ciphertext) != mlkem512.CiphertextSize {
		return nil, fmt.Errorf("the ML-KEM-512 ciphertext has the wrong length (%d bytes)", len(ciphertext))
	}
	shared := make([]byte, mlkem512.SharedKeySize)
	d.private.DecapsulateTo(shared, ciphertext)
	return shared, nil
}

type encapsulator512 struct{ public *mlkem512.PublicKey }

func (e encapsulator512) Bytes() []byte {
	packed := make([]byte, mlkem512.PublicKeySize)
	e.public.Pack(packed)
	return packed
}

func (e encapsulator512) Encapsulate() (sharedSecret, ciphertext []byte) {
	sharedSecret, ciphertext = make([]byte, mlkem512.SharedKeySize), make([]byte, mlkem512.CiphertextSize)
	seed := randomBytes(mlkem512.EncapsulationSeedSize)
	defer seed.Wipe()
	e.public.EncapsulateTo(ciphertext, sharedSecret, seed)
	return sharedSecret, ciphertext
}
