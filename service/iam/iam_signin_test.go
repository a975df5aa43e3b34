package iam_test

import (
	"bytes"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestAClientSecretEndsWithItsProviderAndIsWipedBySealing(t *testing.T) {
	w, _ := servicetest.AliceWorld(t, servicetest.Options{})
	for _, name := range []string{"kept.example", "deleted.example"} {
		w.Must(t, w.Alice, kms.OpCreateOIDCProvider,
			&kms.CreateOIDCProviderRequest{URL: "https://" + name, ClientSecret: "hush"})
	}
	w.Must(t, w.Alice, kms.OpDeleteOIDCProvider, &kms.ProviderRequest{Provider: "deleted.example"})
	view := w.Catalog.View()
	last, err := view.Open(view.IDs().Provider(servicetest.AliceID, kms.ProviderOIDC, "deleted.example"))
	if err != nil || len(last.(*kms.Provider).ClientSecret) > 0 {
		t.Errorf("the tombstone has the secret, or cannot be read: %v", err)
	}
	p, err := view.Provider(servicetest.AliceID, kms.ProviderOIDC, "kept.example")
	if err != nil || string(p.ClientSecret) != "hush" {
		t.Fatalf("the secret is not stored: %v", err)
	}
	if w.Catalog.Seal(); bytes.Contains(p.ClientSecret, []byte("hush")) {
		t.Error("a sealed node has the secret")
	}
}
