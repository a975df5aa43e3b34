package keycmd

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"hash"
	"strings"

	kwp "github.com/tink-crypto/tink-go/v2/kwp/subtle"

	"github.com/lockstep-kms/lockstep/internal/text"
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
		return nil, fmt.Errorf("wrapping with %q is not known here", algorithm)
	}
	if algorithm == kms.WrapRSAESOAEPSHA1 || algorithm == kms.WrapRSAESOAEPSHA256 {
		if most := public.Size() - 2*h.Size() - 2; len(material) > most {
			return nil, fmt.Errorf("%s takes at most %d bytes with this wrapping key and the material has %d; RSA_AES_KEY_WRAP_SHA_256 takes more", algorithm, most, len(material))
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
		return nil, fmt.Errorf("the material has %d bytes, which cannot be wrapped", len(material))
	}
	first, err := rsa.EncryptOAEP(h, rand.Reader, public, aes[:], nil)
	if err != nil {
		return nil, err
	}
	return append(first, wrapped...), nil
}

// ParseMaterial extracts the key material from a file's content. A private key is returned as PKCS #8, and certificates
// or EC parameters in the same PEM file are ignored. Content that is recognizably not key material, such as a
// certificate, is rejected with an error that says what it is. Any other content is returned unchanged.
func ParseMaterial(file []byte) (kms.Sensitive, error) {
	blocks, err := text.PEM(file)
	if err != nil || !bytes.Contains(blocks, []byte("-----BEGIN ")) {
		if key, ok := toPKCS8(file); ok {
			return key, nil
		}
		return file, rejectNonKeyDER(file)
	}
	missing := errors.New("the file holds no private key")
	for block, rest := pem.Decode(blocks); block != nil; block, rest = pem.Decode(rest) {
		switch block.Type {
		case "PRIVATE KEY":
			return block.Bytes, nil
		case "RSA PRIVATE KEY", "EC PRIVATE KEY":
			if key, ok := toPKCS8(block.Bytes); ok {
				return key, nil
			}
			return nil, errors.New("the private key is not readable; 'openssl pkcs8 -topk8 -nocrypt' makes one that is")
		case "EC PARAMETERS":
		case "CERTIFICATE":
			missing = errCertificate
		default:
			return nil, fmt.Errorf("the file holds a %s, not a private key that is not encrypted", strings.ToLower(block.Type))
		}
	}
	if _, err := text.StrictPEM(file); err != nil {
		return nil, fmt.Errorf("the file %w", err)
	}
	return nil, missing
}

var (
	errCertificate = errors.New("the file holds a certificate and no private key")
	oidECPublicKey = asn1.ObjectIdentifier{1, 2, 840, 10045, 2, 1}
)

// toPKCS8 converts a private key from PKCS #1 or SEC 1 to PKCS #8. It leaves checking the curve to the cluster, because
// crypto/x509 does not know secp256k1.
func toPKCS8(der []byte) ([]byte, bool) {
	var key any
	key, err := x509.ParsePKCS1PrivateKey(der)
	if err != nil {
		key, err = x509.ParseECPrivateKey(der)
	}
	if err == nil {
		pkcs8, err := x509.MarshalPKCS8PrivateKey(key)
		return pkcs8, err == nil
	}
	var sec1 struct { // RFC 5915
		Version int
		Key     []byte
		Curve   asn1.ObjectIdentifier `asn1:"explicit,tag:0"`
	}
	if rest, err := asn1.Unmarshal(der, &sec1); err != nil || len(rest) > 0 || sec1.Version != 1 {
		return nil, false
	}
	pkcs8, err := asn1.Marshal(struct { // RFC 5208
		Version   int
		Algorithm []asn1.ObjectIdentifier
		Key       []byte
	}{0, []asn1.ObjectIdentifier{oidECPublicKey, sec1.Curve}, der})
	return pkcs8, err == nil
}

// rejectNonKeyDER returns a descriptive error for DER files that are often mistaken for a private key.
func rejectNonKeyDER(der []byte) error {
	if _, err := x509.ParseCertificate(der); err == nil {
		return errCertificate
	}
	if _, err := x509.ParsePKIXPublicKey(der); err == nil {
		return errors.New("the file holds a public key, not a private key")
	}
	var pfx struct { // RFC 7292
		Version int
		Content struct{ Type asn1.ObjectIdentifier }
	}
	if _, err := asn1.Unmarshal(der, &pfx); err == nil && pfx.Version == 3 {
		return errors.New("the file is a PFX (PKCS #12) file; 'openssl pkcs12 -in FILE -nocerts -nodes' takes the private key out of it")
	}
	return nil
}

func publicKeyPEM(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})
}
