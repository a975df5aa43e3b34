package service_test

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

// What only the request that brings a policy says does not keep the key changeable: the next one does not say it.
func TestLockoutCheckJudgesTheNextRequest(t *testing.T) {
	w := newWorld(t, twoRegions)
	tags := map[string]string{"x": "1"}
	for condition, code := range map[string]kms.Code{
		`{"StringEquals":{"aws:RequestTag/x":"1"}}`:                     kms.CodeMalformedPolicy,
		`{"ForAnyValue:StringEquals":{"aws:TagKeys":"x"}}`:              kms.CodeMalformedPolicy,
		`{"StringEquals":{"kms:ReplicaRegion":"` + secondRegion + `"}}`: kms.CodeMalformedPolicy,
		`{"Null":{"kms:BypassPolicyLockoutSafetyCheck":"true"}}`:        kms.CodeMalformedPolicy,
		`{"Null":{"aws:RequestTag/x":"true"}}`:                          "",
		`{"StringEquals":{"aws:ResourceTag/x":"1"}}`:                    "", // the key has it
		`{"Bool":{"kms:BypassPolicyLockoutSafetyCheck":"false"}}`:       "",
	} {
		document := rules(lets(aliceRoot, "kms:*", condition))
		old := w.make(t, w.alice, &kms.CreateKeyRequest{MultiRegion: true, Tags: tags}).KeyID
		for _, call := range []struct {
			op      *kms.Operation
			request any
		}{
			{kms.OpCreateKey, &kms.CreateKeyRequest{Tags: tags, Policy: document}},
			{kms.OpReplicateKey, &kms.ReplicateKeyRequest{KeyID: old, ReplicaRegion: secondRegion, Tags: tags, Policy: document}},
			{kms.OpPutKeyPolicy, &kms.PutKeyPolicyRequest{KeyID: old, Policy: document}},
		} {
			_, err := w.Do(w.alice, call.op, call.request)
			want(t, call.op.Name+" "+condition, err, code)
		}
	}
}
