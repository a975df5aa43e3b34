package material

import (
	"encoding/asn1"
	"math/big"

	"github.com/lockstep-kms/lockstep/kms"
)

// ecdsaSignature is Ecdsa-Sig-Value of RFC 3279, 2.2.3.
type ecdsaSignature struct{ R, S *big.Int }

// halfSignature is how many bytes r and s of a spec's ECDSA signatures have each; 0 for specs of other signatures.
func halfSignature(spec kms.KeySpec) int {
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

// RawSignature turns a signature that a key of the spec made into kms.SignatureRaw.
func RawSignature(spec kms.KeySpec, signature []byte) ([]byte, error) {
	size := halfSignature(spec)
	if size == 0 {
		return signature, nil
	}
	var rs ecdsaSignature
	if err := unmarshal(signature, &rs); err != nil {
		return nil, err
	}
	raw := make([]byte, 2*size)
	rs.R.FillBytes(raw[:size])
	rs.S.FillBytes(raw[size:])
	return raw, nil
}

// DERSignature turns a signature of kms.SignatureRaw into the one that Verify takes. One of another length becomes nil, which
// verifies nothing.
func DERSignature(spec kms.KeySpec, raw []byte) []byte {
	size := halfSignature(spec)
	if size == 0 {
		return raw
	}
	if len(raw) != 2*size {
		return nil
	}
	der, _ := asn1.Marshal(ecdsaSignature{new(big.Int).SetBytes(raw[:size]), new(big.Int).SetBytes(raw[size:])}) // two numbers: it cannot fail
	return der
}
