package material

import (
	"crypto/fips140"

	"github.com/lockstep-kms/lockstep/kms"
)

// FIPS reports whether the process runs in FIPS 140-3 mode (GODEBUG=fips140=on or only). The mode is fixed when the
// process starts, so Open checks a key's spec once and later operations need not check it again.
func FIPS() bool { return fips140.Enabled() }

// AllowedFIPS reports whether keys of a spec may be created and used in FIPS mode. It returns false for secp256k1,
// ML-KEM-512 and ML-DSA, whose implementations come from outside Go's FIPS 140-3 module.
func AllowedFIPS(spec kms.KeySpec) bool {
	switch spec {
	case kms.ECCSECGP256K1, kms.MLKEM512, kms.MLDSA44, kms.MLDSA65, kms.MLDSA87:
		return false
	}
	_, known := spec.Spec()
	return known
}

// refuseSHA1 returns the error for OAEP with SHA-1 in FIPS mode. Outside FIPS mode it returns nil.
func refuseSHA1[A ~string](a A) error {
	if !FIPS() {
		return nil
	}
	return kms.Errorf(kms.CodeUnsupported, "Algorithm %s is not available in FIPS mode.", string(a))
}
