package console

import (
	"cmp"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

const storesPath = "/ui/keys/stores"

func showStores(v *visit) error {
	if !v.isPost() { // A link must not be able to choose the proxy.
		for _, name := range []string{"called", "endpoint", "path", "access", "store"} {
			v.form.Del(name)
		}
	}
	v.loadPart("Stores", kms.OpDescribeCustomKeyStores, &kms.DescribeCustomKeyStoresRequest{})
	return nil
}

func changeStore(v *visit) error {
	store := &kms.CustomKeyStoreRequest{CustomKeyStoreID: v.Field("store")}
	page := link(storesPath, "region", v.Region())
	switch v.Field("do") {
	case "create", "update":
		return saveStore(v, page)
	case "connect":
		return connectStore(v, store, page)
	case "disconnect":
		return v.change(kms.OpDisconnectCustomKeyStore, store, page, "The key store is disconnected.")
	case "delete":
		return v.change(kms.OpDeleteCustomKeyStore, store, page, "The key store was deleted.")
	}
	return errUnknownForm()
}

func saveStore(v *visit, page string) error {
	var credential *kms.XksProxyAuthenticationCredential
	if id, secret := v.Field("access"), v.Field(secretField); cmp.Or(id, secret) != "" {
		credential = &kms.XksProxyAuthenticationCredential{AccessKeyID: kms.SensitiveString(id),
			RawSecretAccessKey: kms.SensitiveString(secret)}
	}
	op, done := kms.OpUpdateCustomKeyStore, "The key store was updated."
	var request any = &kms.UpdateCustomKeyStoreRequest{CustomKeyStoreID: v.Field("store"),
		NewCustomKeyStoreName: v.Field("called"), XksProxyUriEndpoint: v.Field("endpoint"),
		XksProxyUriPath: v.Field("path"), XksProxyAuthenticationCredential: credential}
	if v.Field("do") == "create" {
		op, done = kms.OpCreateCustomKeyStore, "The key store was created. Connect it to create keys in it."
		request = &kms.CreateCustomKeyStoreRequest{CustomKeyStoreName: v.Field("called"),
			CustomKeyStoreType: kms.ExternalKeyStore, XksProxyConnectivity: kms.PublicEndpoint,
			XksProxyUriEndpoint: v.Field("endpoint"), XksProxyUriPath: v.Field("path"),
			XksProxyAuthenticationCredential: credential}
	}
	if _, err := v.do(op, request); err != nil {
		return err
	}
	if credential != nil {
		credential.RawSecretAccessKey = "SECRET" // The commands are shown, and travel in a cookie.
	}
	v.showEquivalent(op, request)
	if same := &v.Same[len(v.Same)-1]; credential != nil && same.Command != "" {
		flags := " --xks-access-key-id " + text.ShellWord(v.Field("access")) + " --xks-secret-file secret.txt"
		verb := "custom-key-store " + v.Field("do")
		same.Command = strings.Replace(same.Command, verb, verb+flags, 1)
	}
	v.redirect(page, flashMessage{Text: done, Same: v.Same})
	return nil
}

// connectStore reads the state back, because the operation succeeds even if the connection fails.
func connectStore(v *visit, store *kms.CustomKeyStoreRequest, page string) error {
	if _, err := v.do(kms.OpConnectCustomKeyStore, store); err != nil {
		return err
	}
	a, err := call[kms.DescribeCustomKeyStoresAnswer](v, kms.OpDescribeCustomKeyStores,
		&kms.DescribeCustomKeyStoresRequest{CustomKeyStoreID: store.CustomKeyStoreID})
	if err != nil {
		return err
	}
	v.showEquivalent(kms.OpConnectCustomKeyStore, store)
	note := flashMessage{Text: "The key store is connected.", Same: v.Same}
	if a.CustomKeyStores[0].ConnectionState != kms.StoreConnected {
		note.Text, note.Bad = "The key store could not be connected.", true
	}
	v.redirect(page, note)
	return nil
}
