package operator_test

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestSecretsOutliveARekey(t *testing.T) {
	c := newRekeying(t)
	do, key := c.In(servicetest.FirstRegion), c.CreateKey(c.Alice)
	do.Must(t, kms.OpPutSecret, servicetest.PutSecretRequest("kv/a", key, 1))
	c.finish(t)
	servicetest.Want(t, "reseal", c.Reseal(t.Context()), "")
	if left := c.sealedUnder(1); left != 0 {
		t.Fatalf("%d records are left", left)
	}
	do.WantSecret(t, "kv/a", 1, 1)
	c.WantRefused(t, "deletion", do, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: key},
		kms.CodeInvalidState)
}
