package keys_test

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestTombstoneOfAKeyStoreHasNoSecret(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.Options{})
	store := do.NewStore(t, "hsm")
	wantStored := func(want string) {
		t.Helper()
		v := w.Catalog.View()
		body, err := v.Open(v.IDs().KeyStore(servicetest.AliceScope, store.CustomKeyStoreID))
		if err != nil {
			t.Fatal(err)
		}
		if got := string(body.(*kms.KeyStore).Secret); got != want {
			t.Errorf("the stored secret is %q, want %q", got, want)
		}
	}
	do.Must(t, kms.OpDisconnectCustomKeyStore, store)
	wantStored(servicetest.XKSSecret)
	do.Must(t, kms.OpDeleteCustomKeyStore, store)
	wantStored("")
}
