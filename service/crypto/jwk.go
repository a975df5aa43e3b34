package crypto

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/asn1"
	"encoding/base64"
	"encoding/json"
	"math/big"

	"github.com/lockstep-kms/lockstep/kms"
)

// jwkTypes has the key specs with a standard JWK: RFC 7518, 8037 (Ed25519), 8812 (secp256k1) and 9964 (ML-DSA).
var jwkTypes = map[kms.KeySpec]kms.JWK{
	kms.RSA2048:             {Kty: "RSA"},
	kms.RSA3072:             {Kty: "RSA"},
	kms.RSA4096:             {Kty: "RSA"},
	kms.ECCNISTP256:         {Kty: "EC", Crv: "P-256"},
	kms.ECCNISTP384:         {Kty: "EC", Crv: "P-384"},
	kms.ECCNISTP521:         {Kty: "EC", Crv: "P-521"},
	kms.ECCSECGP256K1:       {Kty: "EC", Crv: "secp256k1"},
	kms.ECCNISTEdwards25519: {Kty: "OKP", Crv: "Ed25519"},
	kms.MLDSA44:             {Kty: "AKP", Alg: "ML-DSA-44"},
	kms.MLDSA65:             {Kty: "AKP", Alg: "ML-DSA-65"},
	kms.MLDSA87:             {Kty: "AKP", Alg: "ML-DSA-87"},
}

// publicJWK converts a SubjectPublicKeyInfo, or returns nil if the spec has no JWK. It does not use go-jose, which
// knows neither secp256k1 nor ML-DSA.
func publicJWK(spec kms.KeySpec, usage kms.KeyUsage, spki []byte) (*kms.JWK, error) {
	jwk, ok := jwkTypes[spec]
	if !ok {
		return nil, nil
	}
	var info struct {
		Algorithm asn1.RawValue
		Key       asn1.BitString
	}
	if _, err := asn1.Unmarshal(spki, &info); err != nil {
		return nil, err
	}

	encode := base64.RawURLEncoding.EncodeToString
	switch key := info.Key.Bytes; jwk.Kty {
	case "RSA":
		public, err := x509.ParsePKCS1PublicKey(key)
		if err != nil {
			return nil, err
		}
		jwk.N = encode(public.N.Bytes())
		jwk.E = encode(big.NewInt(int64(public.E)).Bytes())
	case "EC": // An uncompressed point is the byte 4 and two coordinates of equal length.
		jwk.X = encode(key[1 : 1+len(key)/2])
		jwk.Y = encode(key[1+len(key)/2:])
	case "OKP":
		jwk.X = encode(key)
	case "AKP":
		jwk.Pub = encode(key)
	}

	required, err := json.Marshal(jwk) // The thumbprint covers exactly the fields that are set so far.
	thumbprint := sha256.Sum256(required)
	jwk.Kid = encode(thumbprint[:])
	jwk.Use = "enc"
	if usage == kms.SignVerify {
		jwk.Use = "sig"
	}
	return &jwk, err
}
