package keys_test

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestVaultRotatesTheUsagesThatItKnows(t *testing.T) {
	_, do := servicetest.AliceWorld(t, servicetest.Options{})
	for q, want := range map[*kms.CreateKeyRequest]kms.Code{
		servicetest.SigningKey:   "",
		servicetest.MACKey:       "",
		servicetest.AgreementKey: kms.CodeUnsupported,
		servicetest.KEMKey:       kms.CodeUnsupported,
	} {
		_, err := do(kms.OpRotateKeyOnDemand, &keys.TransitRotateRequest{KeyID: do.NewKey(t, q).KeyID})
		servicetest.Want(t, string(q.KeyUsage), err, want)
	}
}
