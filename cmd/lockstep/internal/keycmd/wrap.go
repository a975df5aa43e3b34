package keycmd

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"hash"

	kwp "github.com/tink-crypto/tink-go/v2/kwp/subtle"

	"github.com/lockstep-kms/lockstep/kms"
)

// Wrap encrypts key material for import. spki is the cluster's public wrapping key, as a DER SubjectPublicKeyInfo.
// Depending on the algorithm, RSA-OAEP encrypts either the material itself, or a new AES key that wraps the material
// (RFC 5649):
//
//	RSAES_OAEP_*:        OAEP(material)
//	RSA_AES_KEY_WRAP_*:  OAEP(AES key, 32 bytes) || AES-KWP(material)
func Wrap(algorithm kms.WrappingAlgorithm, spki []byte, material kms.Sensitive) ([]byte, error) {
	key, err := x509.ParsePKIXPublicKey(spki)
	if err != nil {
		return nil, errors.New("the wrapping key that the node sent is not readable")
	}
	public, ok := key.(*rsa.PublicKey)
	if !ok {
		return nil, errors.New("the wrapping key that the node sent is not an RSA key")
	}
	var h hash.Hash
	switch algorithm {
	case kms.WrapRSAESOAEPSHA1, kms.WrapRSAAESSHA1:
		h = sha1.New()
	case kms.WrapRSAESOAEPSHA256, kms.WrapRSAAESSHA256:
		h = sha256.New()
	default:
		return nil, fmt.Errorf("wrapping with %q is not supported by this command", algorithm)
	}
	if algorithm == kms.WrapRSAESOAEPSHA1 || algorithm == kms.WrapRSAESOAEPSHA256 {
		if most := public.Size() - 2*h.Size() - 2; len(material) > most {
			return nil, fmt.Errorf("%s takes at most %d bytes with this wrapping key, but the material has %d; use "+
				"RSA_AES_KEY_WRAP_SHA_256 for larger material", algorithm, most, len(material))
		}
		return rsa.EncryptOAEP(h, rand.Reader, public, material, nil)
	}
	var aes [32]byte
	defer clear(aes[:])
	if _, err := rand.Read(aes[:]); err != nil {
		return nil, err
	}
	wrapper, err := kwp.NewKWP(aes[:])
	if err != nil {
		return nil, err
	}
	wrapped, err := wrapper.Wrap(material)
	if err != nil {
		return nil, fmt.Errorf("cannot wrap key material that is %d bytes long", len(material))
	}
	first, err := rsa.EncryptOAEP(h, rand.Reader, public, aes[:], nil)
	if err != nil {
		return nil, err
	}
	return append(first, wrapped...), nil
}

func publicKeyPEM(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})
}
