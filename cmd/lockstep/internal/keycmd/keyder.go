package keycmd

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"math/big"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
)

// The structures below are read only far enough to tell what a key is. The cluster checks its numbers. crypto/x509
// cannot do this, because it knows neither secp256k1 nor RSA-PSS, and its errors do not say what it has found.
type (
	pkcs8 struct { // RFC 5208
		Version   int
		Algorithm pkix.AlgorithmIdentifier
		Key       []byte
	}
	pkcs1 struct { // RFC 8017
		Version                     int
		N, E, D, P, Q, Dp, Dq, Qinv *big.Int
		OtherPrimes                 []asn1.RawValue `asn1:"optional"`
	}
	sec1 struct { // RFC 5915
		Version int
		Key     []byte
		Curve   asn1.RawValue `asn1:"explicit,tag:0"`
	}
	encryptedPKCS8 struct { // RFC 5208
		Algorithm pkix.AlgorithmIdentifier
		Data      []byte
	}
	publicKeyInfo struct { // RFC 5280
		Algorithm pkix.AlgorithmIdentifier
		Key       asn1.BitString
	}
	pfx struct { // RFC 7292
		Version int
		Content struct{ Type asn1.ObjectIdentifier }
	}
)

var (
	oidRSA     = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 1, 1}
	oidRSAPSS  = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 1, 10}
	oidEC      = asn1.ObjectIdentifier{1, 2, 840, 10045, 2, 1}
	oidEd25519 = asn1.ObjectIdentifier{1, 3, 101, 112}

	rsaSpecs   = map[int]kms.KeySpec{2048: kms.RSA2048, 3072: kms.RSA3072, 4096: kms.RSA4096}
	curveSpecs = map[string]kms.KeySpec{"1.2.840.10045.3.1.7": kms.ECCNISTP256, "1.3.132.0.34": kms.ECCNISTP384,
		"1.3.132.0.35": kms.ECCNISTP521, "1.3.132.0.10": kms.ECCSECGP256K1}
	algorithmsWithoutSpec = map[string]string{"1.2.840.10040.4.1": "a DSA key", "1.3.101.110": "an X25519 key",
		"1.3.101.111": "an X448 key", "1.3.101.113": "an Ed448 key", "1.2.840.113549.1.3.1": "a Diffie-Hellman key"}
)

// parseDER reads a private key in PKCS #8, PKCS #1 or SEC 1, and names the structures that are mistaken for one.
func parseDER(file []byte) (keyFile, error) {
	var outer asn1.RawValue
	if rest, err := asn1.Unmarshal(file, &outer); err != nil || len(bytes.TrimSpace(rest)) > 0 {
		return keyFile{}, nameOtherBinary(file)
	}
	der := outer.FullBytes // An editor may have added a newline.
	if k, ok := decode[pkcs8](der); ok {
		return parsePKCS8(k, der)
	}
	if _, ok := decode[pkcs1](der); ok {
		return parseRSA(der)
	}
	if key, err := x509.ParseECPrivateKey(der); err == nil {
		return fromPrivateKey(key)
	}
	if k, ok := decode[sec1](der); ok && k.Version == 1 { // a curve that crypto/x509 does not know
		return parsePKCS8(pkcs8{0, pkix.AlgorithmIdentifier{Algorithm: oidEC,
			Parameters: asn1.RawValue{FullBytes: k.Curve.Bytes}}, der}, nil)
	}
	return keyFile{}, nameOtherDER(der)
}

func decode[T any](der []byte) (v T, ok bool) {
	_, err := asn1.Unmarshal(der, &v)
	return v, err == nil
}

// parsePKCS8 finds the spec of a key. The parameter der is the key's encoding, or nil if it has none yet.
func parsePKCS8(k pkcs8, der []byte) (_ keyFile, err error) {
	var spec kms.KeySpec
	switch algorithm := k.Algorithm.Algorithm; {
	case algorithm.Equal(oidRSA), algorithm.Equal(oidRSAPSS):
		return parseRSA(k.Key)
	case algorithm.Equal(oidEd25519):
		spec = kms.ECCNISTEdwards25519
	case algorithm.Equal(oidEC):
		curve, named := decode[asn1.ObjectIdentifier](k.Algorithm.Parameters.FullBytes)
		if !named {
			return keyFile{}, errExplicit
		}
		if spec = curveSpecs[curve.String()]; spec == "" {
			return keyFile{},
				fmt.Errorf("the file contains a key on the elliptic curve %.40s; Lockstep supports P-256, "+
					"P-384, P-521, secp256k1 and Ed25519", curve.String())
		}
	case algorithmsWithoutSpec[algorithm.String()] != "":
		return keyFile{}, errNoSpec(algorithmsWithoutSpec[algorithm.String()])
	default:
		return keyFile{}, fmt.Errorf("the file contains a private key for the algorithm %.40s; only RSA and elliptic "+
			"curve keys can be imported", algorithm.String())
	}
	if der == nil {
		der, err = asn1.Marshal(k)
	}
	return keyFile{material: der, spec: spec}, err
}

// parseRSA reads PKCS #1. A key that was made for RSA-PSS has the same numbers as any other, and loses that label.
func parseRSA(der []byte) (keyFile, error) {
	k, ok := decode[pkcs1](der)
	switch {
	case !ok:
		return keyFile{}, errDamagedKey
	case len(k.OtherPrimes) > 0:
		return keyFile{}, errPrimes(2 + len(k.OtherPrimes))
	case rsaSpecs[k.N.BitLen()] == "":
		return keyFile{}, fmt.Errorf("the file contains an RSA key of %d bits; Lockstep supports 2048, 3072 and 4096",
			k.N.BitLen())
	}
	algorithm := pkix.AlgorithmIdentifier{Algorithm: oidRSA, Parameters: asn1.NullRawValue}
	material, err := asn1.Marshal(pkcs8{0, algorithm, der})
	return keyFile{material: material, spec: rsaSpecs[k.N.BitLen()]}, err
}

func errPrimes(n int) error {
	return fmt.Errorf("the file contains an RSA key with %d primes, but Lockstep supports only two-prime keys. The "+
		"key cannot be converted: use another key", n)
}

func nameOtherDER(der []byte) error {
	if _, err := x509.ParseCertificate(der); err == nil {
		return errCertificate
	}
	if _, err := x509.ParseCertificateRequest(der); err == nil {
		return errors.New("the file contains a certificate request but no private key")
	}
	_, err := x509.ParsePKCS1PublicKey(der)
	if _, ok := decode[publicKeyInfo](der); ok || err == nil && len(der) > maxRawBytes {
		return errPublicKey
	}
	const pkcsArc = "1.2.840.113549.1." // The schemes for passphrases are below it.
	if k, ok := decode[encryptedPKCS8](der); ok && strings.HasPrefix(k.Algorithm.Algorithm.String(), pkcsArc) {
		return errEncrypted
	}
	if p, ok := decode[pfx](der); ok && p.Version == 3 {
		return errPKCS12
	}
	return errOtherForm
}

// maxRawBytes is the length of the longest symmetric key. A few leading bytes say nothing about a file up to that
// length, because a random key may begin with any.
const maxRawBytes = 128

// nameOtherBinary names binary files that are not one whole structure in DER.
func nameOtherBinary(file []byte) error {
	begins := func(s string) bool { return len(file) > maxRawBytes && bytes.HasPrefix(file, []byte(s)) }
	switch {
	case begins("\x30\x80\x02\x01\x03"): // BER with an open length
		return errPKCS12
	case begins("\x30\x81"), begins("\x30\x82"):
		return errors.New("the file looks like DER, but is truncated or has trailing data: copy it again")
	case begins("\xfe\xed\xfe\xed"), begins("\xce\xce\xce\xce"):
		return errors.New("the file is a Java key store: export the key as PKCS #12, and import that")
	}
	return errOtherForm
}
