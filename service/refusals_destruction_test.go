package service_test

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestKeyIsNotDeletedByTheOtherFormOfItsID(t *testing.T) {
	w, alice := st.AliceWorld(t, st.Options{})
	other := "mrk-" + strings.ReplaceAll(w.CreateKey(w.Alice), "-", "")
	w.WantRefused(t, "delete", alice, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: other},
		kms.CodeNotFound)
}

func TestPolicyIsNotResetDuringDestruction(t *testing.T) {
	w, _ := st.AliceWorld(t, st.Options{})
	key := w.CreateKey(w.Alice)
	w.ScheduleDeletion(t, key, 7)
	w.Touch(t, func(ids catalog.IDs) fsm.Ref { return ids.Key(st.AliceScope, key) },
		func(body any) { body.(*kms.Key).Destroying = true })
	reset := &kms.ResetKeyPolicyRequest{KeyID: key, KeyShares: []kms.SensitiveString{w.KeyShare()}}
	wantUnchanged(t, w, w.As(w.Root), []st.ErrorCase{
		{"reset", kms.OpResetKeyPolicy, reset, kms.CodeInvalidState, "is being destroyed"},
	})
}

func TestSecretOfADeletedKeyGetsNoOtherKeySilently(t *testing.T) {
	w, alice := st.AliceWorld(t, st.Options{})
	key := w.CreateKey(w.Alice)
	alice.Must(t, kms.OpPutSecret, st.PutSecretRequest("kv/a", key, 1))
	alice.Must(t, kms.OpDestroySecretVersions, &kms.SecretVersionsRequest{Name: "kv/a", Versions: []int{1}})
	w.ScheduleDeletion(t, key, 7)
	w.Advance(8 * st.Day)
	w.MustRunDue(t)
	wantUnchanged(t, w, alice, []st.ErrorCase{
		{"put", kms.OpPutSecret, st.PutSecretRequest("kv/a", "", 2), kms.CodeInvalidState, "is deleted: specify a key"},
	})
}

func TestRetryDoesNotAcknowledgeADestroyedSecret(t *testing.T) {
	w, alice := st.AliceWorld(t, st.Options{})
	key := w.CreateKey(w.Alice)
	retry := st.Caller(func(op *kms.Operation, request any) (any, error) {
		call := st.Call(w.Alice, op, request)
		call.IdempotencyKey = "once"
		return w.Service.Do(t.Context(), call)
	})
	alice.Must(t, kms.OpPutSecret, st.PutSecretRequest("kv/a", key, 1))
	retry.Must(t, kms.OpPutSecret, st.PutSecretRequest("kv/a", key, 2))
	alice.Must(t, kms.OpDestroySecret, &kms.SecretRequest{Name: "kv/a"})
	alice.Must(t, kms.OpPutSecret, st.PutSecretRequest("kv/a", key, 3))
	_, err := retry(kms.OpPutSecret, st.PutSecretRequest("kv/a", key, 2))
	st.Want(t, "retry", err, kms.CodeNotFound)
	alice.WantSecret(t, "kv/a", 0, 3)
}
