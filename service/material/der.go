package material

import (
	"bytes"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"

	"github.com/lockstep-kms/lockstep/internal/secret"
)

// pkcs8 is a PKCS#8 private key (RFC 5208, 5958). This file defines its own ASN.1 structures for keys, because
// crypto/x509 cannot encode secp256k1, ML-DSA and ML-KEM keys.
type pkcs8 struct {
	Version    int
	Algorithm  pkix.AlgorithmIdentifier
	PrivateKey []byte
	// Attributes and a public key may follow; they are not read.
}

// subjectPublicKeyInfo is the public key structure of RFC 5280.
type subjectPublicKeyInfo struct {
	Algorithm pkix.AlgorithmIdentifier
	PublicKey asn1.BitString
}

// ecPrivateKey is the ECPrivateKey structure of RFC 5915.
type ecPrivateKey struct {
	Version    int
	PrivateKey []byte
	Curve      asn1.ObjectIdentifier `asn1:"optional,explicit,tag:0"`
	PublicKey  asn1.BitString        `asn1:"optional,explicit,tag:1"`
}

func oidECPublicKey() asn1.ObjectIdentifier { return asn1.ObjectIdentifier{1, 2, 840, 10045, 2, 1} }

// nistAlgorithm returns the identifier of a post-quantum algorithm: an OID under the NIST algorithms arc, without
// parameters (RFC 9881, RFC 9935).
func nistAlgorithm(arc, number int) pkix.AlgorithmIdentifier {
	return pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{2, 16, 840, 1, 101, 3, 4, arc, number}}
}

// ecAlgorithm returns the algorithm identifier for keys on the given curve.
func ecAlgorithm(curve asn1.ObjectIdentifier) pkix.AlgorithmIdentifier {
	der, _ := asn1.Marshal(curve) // Marshaling one of our own OIDs cannot fail.
	return pkix.AlgorithmIdentifier{Algorithm: oidECPublicKey(), Parameters: asn1.RawValue{FullBytes: der}}
}

func encodeSPKI(a pkix.AlgorithmIdentifier, public []byte) ([]byte, error) {
	return asn1.Marshal(subjectPublicKeyInfo{a, asn1.BitString{Bytes: public, BitLength: 8 * len(public)}})
}

func encodePKCS8(a pkix.AlgorithmIdentifier, private []byte) (secret.Bytes, error) {
	return asn1.Marshal(pkcs8{Algorithm: a, PrivateKey: private})
}

// encodeEC writes PKCS#8 as openssl and crypto/x509 do: the curve goes in the outer structure, and the public key in
// the inner ECPrivateKey.
func encodeEC(curve asn1.ObjectIdentifier, scalar, point []byte) (secret.Bytes, error) {
	inner, err := asn1.Marshal(ecPrivateKey{Version: 1, PrivateKey: scalar,
		PublicKey: asn1.BitString{Bytes: point, BitLength: 8 * len(point)}})
	if err != nil {
		return nil, err
	}
	defer secret.Wipe(inner)
	return encodePKCS8(ecAlgorithm(curve), inner)
}

// checkNoTrailingData rejects bytes after the DER structure, which crypto/x509 would ignore.
func checkNoTrailingData(der []byte) error {
	var outer asn1.RawValue
	rest, err := asn1.Unmarshal(der, &outer)
	if err != nil {
		return err
	}
	if len(rest) > 0 {
		return errors.New("there are bytes after the end of the key")
	}
	return nil
}

// parseEC parses a PKCS#8 private key on the named curve, whose scalars have size bytes. It rejects explicit curve
// parameters. It accepts a scalar that is shorter than size or has extra leading zeros.
func parseEC(der []byte, curve asn1.ObjectIdentifier, size int) (ecRaw, error) {
	var outer pkcs8
	if err := unmarshalExact(der, &outer); err != nil {
		return ecRaw{}, err
	}
	defer secret.Wipe(outer.PrivateKey)
	if !outer.Algorithm.Algorithm.Equal(oidECPublicKey()) {
		return ecRaw{}, errors.New("not an elliptic curve private key")
	}
	var named asn1.ObjectIdentifier
	if err := unmarshalExact(outer.Algorithm.Parameters.FullBytes, &named); err != nil || !named.Equal(curve) {
		return ecRaw{}, errors.New("the private key does not use the expected curve")
	}
	var inner ecPrivateKey
	if err := unmarshalExact(outer.PrivateKey, &inner); err != nil {
		return ecRaw{}, err
	}
	defer secret.Wipe(inner.PrivateKey)
	if inner.Version != 1 || inner.Curve != nil && !inner.Curve.Equal(curve) {
		return ecRaw{}, fmt.Errorf("the elliptic curve private key has the wrong version (%d) or curve (%v)",
			inner.Version, inner.Curve)
	}
	digits := inner.PrivateKey
	for len(digits) > size && digits[0] == 0 {
		digits = digits[1:]
	}
	if len(digits) == 0 || len(digits) > size {
		return ecRaw{}, fmt.Errorf("the private key has the wrong length for its curve (%d bytes)", len(digits))
	}
	scalar := make(secret.Bytes, size)
	copy(scalar[size-len(digits):], digits)
	// The public key is cloned, because it may point into a buffer that is wiped when this function returns.
	return ecRaw{scalar, bytes.Clone(inner.PublicKey.RightAlign())}, nil
}

// unmarshalExact parses one DER structure and rejects any bytes after it.
func unmarshalExact(der []byte, into any) error {
	rest, err := asn1.Unmarshal(der, into)
	if err != nil {
		return err
	}
	if len(rest) > 0 {
		return errors.New("there are bytes after the end of the structure")
	}
	return nil
}
