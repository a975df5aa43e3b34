package servicetest

import (
	"cmp"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

// These are the credentials in the request that CreateStoreRequest returns.
const (
	XKSAccessKey = "ABCDEFGHIJKLMNOPQRST234567"
	XKSSecret    = "0123456789abcdefghijklmnopqrstuvwxyzABCDEF+/="
)

// StoreChanges lists the operations that change a key store.
var StoreChanges = []*kms.Operation{kms.OpCreateCustomKeyStore, kms.OpUpdateCustomKeyStore,
	kms.OpDeleteCustomKeyStore, kms.OpConnectCustomKeyStore, kms.OpDisconnectCustomKeyStore}

// CreateStoreRequest returns a request for a key store. Test nodes reach Cluster.Proxy at every address.
func CreateStoreRequest(name string) *kms.CreateCustomKeyStoreRequest {
	return &kms.CreateCustomKeyStoreRequest{
		CustomKeyStoreName: name, CustomKeyStoreType: kms.ExternalKeyStore, XksProxyConnectivity: kms.PublicEndpoint,
		XksProxyUriEndpoint: "https://xks.example", XksProxyUriPath: "/" + name + "/kms/xks/v1",
		XksProxyAuthenticationCredential: &kms.XksProxyAuthenticationCredential{AccessKeyID: XKSAccessKey,
			RawSecretAccessKey: XKSSecret},
	}
}

// NewStore creates and connects a key store, and returns the request that names it.
func (do Caller) NewStore(t testing.TB, name string) *kms.CustomKeyStoreRequest {
	t.Helper()
	created := do.Must(t, kms.OpCreateCustomKeyStore, CreateStoreRequest(name)).(*kms.CreateCustomKeyStoreAnswer)
	store := &kms.CustomKeyStoreRequest{CustomKeyStoreID: created.CustomKeyStoreID}
	do.Must(t, kms.OpConnectCustomKeyStore, store)
	return store
}

// KeyIn returns a request for a key in a key store.
func KeyIn(store *kms.CustomKeyStoreRequest, externalKey string) *kms.CreateKeyRequest {
	return &kms.CreateKeyRequest{Origin: kms.OriginExternalKeyStore, CustomKeyStoreID: store.CustomKeyStoreID,
		XksKeyID: externalKey}
}

func prepareStore(t *testing.T, w *World, who Credentials, s *Subject) {
	s.Store = w.As(who).NewStore(t, s.Identity).CustomKeyStoreID
}

func prepareDisconnectedStore(t *testing.T, w *World, who Credentials, s *Subject) {
	prepareStore(t, w, who, s)
	w.Must(t, who, kms.OpDisconnectCustomKeyStore, storeRequest(s))
}

func storeRequest(s *Subject) any {
	return &kms.CustomKeyStoreRequest{CustomKeyStoreID: cmp.Or(s.Store, "cks-1")}
}

func updateStoreRequest(s *Subject) any {
	q := CreateStoreRequest(s.Identity + "-new")
	return &kms.UpdateCustomKeyStoreRequest{CustomKeyStoreID: cmp.Or(s.Store, "cks-1"),
		NewCustomKeyStoreName: q.CustomKeyStoreName, XksProxyConnectivity: q.XksProxyConnectivity,
		XksProxyUriEndpoint: q.XksProxyUriEndpoint, XksProxyUriPath: q.XksProxyUriPath,
		XksProxyAuthenticationCredential: q.XksProxyAuthenticationCredential}
}
