package material

import (
	"encoding/asn1"
	"math/big"

	"github.com/lockstep-kms/lockstep/kms"
)

// ecdsaSignature is Ecdsa-Sig-Value of RFC 3279, 2.2.3.
type ecdsaSignature struct{ R, S *big.Int }

// ecdsaScalarSize returns the size in bytes of one scalar (r or s) in a spec's ECDSA signatures. It returns 0 if the
// spec does not use ECDSA.
func ecdsaScalarSize(spec kms.KeySpec) int {
	switch spec {
	case kms.ECCNISTP256, kms.ECCSECGP256K1:
		return 32
	case kms.ECCNISTP384:
		return 48
	case kms.ECCNISTP521:
		return 66
	}
	return 0
}

// RawSignature converts a DER-encoded ECDSA signature to the format kms.SignatureRaw, which is r followed by s. If spec
// does not use ECDSA, the signature is returned unchanged.
func RawSignature(spec kms.KeySpec, signature []byte) ([]byte, error) {
	size := ecdsaScalarSize(spec)
	if size == 0 {
		return signature, nil
	}
	var rs ecdsaSignature
	if err := unmarshalExact(signature, &rs); err != nil {
		return nil, err
	}
	raw := make([]byte, 2*size)
	rs.R.FillBytes(raw[:size])
	rs.S.FillBytes(raw[size:])
	return raw, nil
}

// DERSignature converts a signature in the format kms.SignatureRaw to the format that Verify takes. A signature of the
// wrong length becomes nil, which never verifies.
func DERSignature(spec kms.KeySpec, raw []byte) []byte {
	size := ecdsaScalarSize(spec)
	if size == 0 {
		return raw
	}
	if len(raw) != 2*size {
		return nil
	}
	// Marshaling two integers cannot fail.
	der, _ := asn1.Marshal(ecdsaSignature{new(big.Int).SetBytes(raw[:size]), new(big.Int).SetBytes(raw[size:])})
	return der
}
