package material

import (
	"crypto"
	"crypto/sha256"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/kms"
)

func TestRSASchemesUnderFIPSOnly(t *testing.T) {
	if !need.FIPSOnly(t) {
		return
	}
	k := opened(t, kms.RSA2048, fixedMaterial(t)[kms.RSA2048])
	digest, signature := make([]byte, sha256.Size), make([]byte, 256)
	for scheme, want := range map[RSAScheme]kms.Code{
		{PKCS1: true}:                         kms.CodeUnsupported,
		{Hash: crypto.SHA256, SaltLength: 33}: kms.CodeUnsupported,
		{Hash: crypto.SHA256, SaltLength: 32}: kms.CodeInvalidSignature,
	} {
		if err := k.VerifyRSA(scheme, digest, signature); kms.CodeOf(err) != want {
			t.Errorf("%+v: %v", scheme, err)
		}
	}
}
