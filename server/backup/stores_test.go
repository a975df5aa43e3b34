package backup_test

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestMergeBringsKeysBackWithTheirKeyStore(t *testing.T) {
	w := newWorld(t)
	do := servicetest.Caller(func(op *kms.Operation, q any) (any, error) { return w.node.Do(w.Root, op, q) })
	store, ciphertexts := do.NewStore(t, "hsm"), map[string][]byte{}
	for _, external := range []string{"a", "b", "c"} {
		key := do.NewKey(t, servicetest.KeyIn(store, external)).KeyID
		ciphertexts[key] = w.encrypt(key)
	}
	previous := w.rollBack()
	do.NewStore(t, "hsm") // This store takes the name and the address.
	w.merge(previous)

	_, err := do(kms.OpDeleteCustomKeyStore, store)
	servicetest.Want(t, "deleting the store", err, kms.CodeKeyStoreHasKeys)
	for key := range ciphertexts {
		w.enable(key)
		do.WantState(t, key, kms.StateUnavailable)
	}
	w.do(kms.OpUpdateCustomKeyStore, &kms.UpdateCustomKeyStoreRequest{CustomKeyStoreID: store.CustomKeyStoreID})
	w.do(kms.OpConnectCustomKeyStore, store)
	w.saved = w.save()
	w.do(kms.OpDisconnectCustomKeyStore, store)
	w.rollBack()
	for _, ciphertext := range ciphertexts {
		w.decrypts("", ciphertext)
	}
}
