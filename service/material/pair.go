package material

import (
	"slices"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// Pair is a data key pair. The caller wipes Private.
type Pair struct {
	Private secret.Bytes // PKCS#8 DER
	Public  []byte       // SubjectPublicKeyInfo DER
}

// GeneratePair returns a new data key pair of one of kms.DataKeyPairSpecs. Errors: CodeValidation for any other spec,
// and CodeUnsupported in the same cases as Generate.
func GeneratePair(spec kms.KeySpec) (Pair, error) {
	if !slices.Contains(kms.DataKeyPairSpecs, spec) {
		return Pair{}, kms.Errorf(kms.CodeValidation, "Key spec %q is not supported for data key pairs.", spec)
	}
	if err := CheckSupported(spec); err != nil {
		return Pair{}, err
	}
	p, err := generatePrivate(spec)
	if err != nil {
		return Pair{}, err
	}
	defer p.wipe()
	public, err := p.spki()
	if err != nil {
		return Pair{}, err
	}
	encode := p.encode
	if seeded, ok := p.(*mlkemKey); ok { // An ML-KEM key is stored as a seed, but the caller needs PKCS#8.
		encode = seeded.pkcs8
	}
	private, err := encode()
	return Pair{Private: private, Public: public}, err
}
