package material

import (
	"crypto"

	// crypto/mldsa refuses every key with the certified FIPS module, which releases have. This module also works there.
	"filippo.io/mldsa"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// Sizes of ML-DSA (FIPS 204), in bytes.
const (
	mldsaSeedSize = mldsa.PrivateKeySize
	muSize        = 64 // size of mu, the message representative
)

// mldsaKey is the private key of an ML_DSA spec, expanded from its seed.
type mldsaKey struct {
	key    *mldsa.PrivateKey
	public *mldsa.PublicKey
}

func parseMLDSA(spec kms.KeySpec, seed []byte) (*mldsaKey, error) {
	parameters := mldsa.MLDSA44()
	switch spec {
	case kms.MLDSA65:
		parameters = mldsa.MLDSA65()
	case kms.MLDSA87:
		parameters = mldsa.MLDSA87()
	}
	key, err := mldsa.NewPrivateKey(parameters, seed)
	if err != nil {
		return nil, err
	}
	return &mldsaKey{key, key.PublicKey()}, nil
}

func (k *mldsaKey) encode() (secret.Bytes, error) { return k.key.Bytes(), nil }

// spki encodes the public key with the algorithm identifier from RFC 9881.
func (k *mldsaKey) spki() ([]byte, error) {
	number := 17
	switch k.public.Parameters() {
	case mldsa.MLDSA65():
		number = 18
	case mldsa.MLDSA87():
		number = 19
	}
	return encodeSPKI(nistAlgorithm(3, number), k.public.Bytes())
}

// wipe overwrites the expanded key. This version of the mldsa module stores the key inside the struct, so zeroing the
// struct is enough.
func (k *mldsaKey) wipe() { *k.key = mldsa.PrivateKey{} }

// sign makes a randomized ("hedged") ML-DSA signature with an empty context string.
func (k *mldsaKey) sign(a kms.SigningAlgorithm, t kms.MessageType, message []byte) ([]byte, error) {
	switch t {
	case kms.MessageRaw, "":
		return k.key.Sign(nil, message, nil)
	case kms.MessageExternalMu:
		if err := checkMu(message); err != nil {
			return nil, err
		}
		return k.key.Sign(nil, message, crypto.MLDSAMu)
	default:
		return nil, errMessageType(a, t)
	}
}

// verify checks an ML-DSA signature of a raw message. It refuses the message type EXTERNAL_MU (mu is a hash of the
// public key and the message, computed by the client), because the library cannot verify against a mu. A signature that
// was made from a mu can be verified against the original message.
func (k *mldsaKey) verify(a kms.SigningAlgorithm, t kms.MessageType, message, signature []byte) error {
	switch t {
	case kms.MessageRaw, "":
		if mldsa.Verify(k.public, message, signature, nil) != nil {
			return errSignature()
		}
		return nil
	case kms.MessageExternalMu:
		if err := checkMu(message); err != nil {
			return err
		}
		return kms.Errorf(kms.CodeUnsupported,
			"Verify does not support message type EXTERNAL_MU; verify the message itself with message type RAW.")
	default:
		return errMessageType(a, t)
	}
}

func checkMu(mu []byte) error {
	if len(mu) != muSize {
		return kms.Errorf(kms.CodeValidation, "A message of type EXTERNAL_MU must be %d bytes long.", muSize)
	}
	return nil
}
