package keys_test

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// The lockout check must ignore conditions that only the current request satisfies, because the next PutKeyPolicy
// request would not satisfy them.
func TestLockoutCheckJudgesTheNextRequest(t *testing.T) {
	w := newWorld(t, servicetest.TwoRegions)
	tags := map[string]string{"x": "1"}
	for condition, code := range map[string]kms.Code{
		`{"StringEquals":{"aws:RequestTag/x":"1"}}`:                                 kms.CodeMalformedPolicy,
		`{"ForAnyValue:StringEquals":{"aws:TagKeys":"x"}}`:                          kms.CodeMalformedPolicy,
		`{"StringEquals":{"kms:ReplicaRegion":"` + servicetest.SecondRegion + `"}}`: kms.CodeMalformedPolicy,
		`{"Null":{"kms:BypassPolicyLockoutSafetyCheck":"true"}}`:                    kms.CodeMalformedPolicy,
		`{"Null":{"aws:RequestTag/x":"true"}}`:                                      "",
		`{"StringEquals":{"aws:ResourceTag/x":"1"}}`:                                "", // The key has this tag.
		`{"Bool":{"kms:BypassPolicyLockoutSafetyCheck":"false"}}`:                   "",
	} {
		document := servicetest.Policy(servicetest.AllowTo(servicetest.AliceRoot, "kms:*", condition))
		old := w.NewKey(t, w.Alice, &kms.CreateKeyRequest{MultiRegion: true, Tags: tags}).KeyID
		for _, call := range []struct {
			op      *kms.Operation
			request any
		}{
			{kms.OpCreateKey, &kms.CreateKeyRequest{Tags: tags, Policy: document}},
			{kms.OpReplicateKey, &kms.ReplicateKeyRequest{KeyID: old, ReplicaRegion: servicetest.SecondRegion,
				Tags: tags, Policy: document}},
			{kms.OpPutKeyPolicy, &kms.PutKeyPolicyRequest{KeyID: old, Policy: document}},
		} {
			_, err := w.Do(w.Alice, call.op, call.request)
			servicetest.Want(t, call.op.Name+" "+condition, err, code)
		}
	}
}
