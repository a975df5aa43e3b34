package keys_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/keystore/keystoretest"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func describeStore(t *testing.T, do servicetest.Caller, s *kms.CustomKeyStoreRequest) kms.CustomKeyStoreEntry {
	q := &kms.DescribeCustomKeyStoresRequest{CustomKeyStoreID: s.CustomKeyStoreID}
	return do.Must(t, kms.OpDescribeCustomKeyStores, q).(*kms.DescribeCustomKeyStoresAnswer).CustomKeyStores[0]
}

func TestKeyStoreSettings(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.Options{})
	store := do.NewStore(t, "a")
	type request = kms.CreateCustomKeyStoreRequest
	for i, row := range []struct {
		code   kms.Code
		change func(*request)
	}{
		{kms.CodeUnsupported, func(q *request) { q.CustomKeyStoreType = "" }},
		{kms.CodeUnsupported, func(q *request) { q.KeyStorePassword = servicetest.XKSSecret }},
		{kms.CodeUnsupported, func(q *request) { q.XksProxyConnectivity = "VPC_ENDPOINT_SERVICE" }},
		{kms.CodeValidation, func(q *request) { q.XksProxyAuthenticationCredential = nil }},
		{kms.CodeValidation, func(q *request) { q.XksProxyAuthenticationCredential.RawSecretAccessKey += "!" }},
		{kms.CodeValidation, func(q *request) { q.XksProxyUriEndpoint = "http://xks.example" }},
		{kms.CodeValidation, func(q *request) { q.XksProxyUriEndpoint += "/admin?" }},
		{kms.CodeValidation, func(q *request) { q.XksProxyUriPath = "/../kms/xks/v1" }},
		{kms.CodeKeyStoreNameInUse, func(q *request) { q.CustomKeyStoreName = "a" }},
		{kms.CodeXksURIInUse, func(q *request) {
			q.XksProxyUriEndpoint, q.XksProxyUriPath = "https://XKS.example:443", "/a/kms/xks/v1"
		}},
	} {
		q := servicetest.CreateStoreRequest("b")
		row.change(q)
		w.WantRefused(t, fmt.Sprint("row ", i), do, kms.OpCreateCustomKeyStore, q, row.code)
	}
	move := &kms.UpdateCustomKeyStoreRequest{CustomKeyStoreID: store.CustomKeyStoreID,
		XksProxyUriEndpoint: "https://other.example:8443"}
	w.WantRefused(t, "moved while connected", do, kms.OpUpdateCustomKeyStore, move, kms.CodeKeyStoreState)
	do.Must(t, kms.OpDisconnectCustomKeyStore, store)
	do.Must(t, kms.OpUpdateCustomKeyStore, move)
	shown, _ := json.Marshal(describeStore(t, do, store))
	if !strings.Contains(string(shown), move.XksProxyUriEndpoint) ||
		servicetest.ContainsSecret(append(shown, w.Lines()...), servicetest.XKSSecret) ||
		servicetest.ContainsSecret(w.Lines(), servicetest.XKSAccessKey) {
		t.Errorf("the store has not moved, or its credential shows: %s", shown)
	}

	for i := range 9 {
		do.NewStore(t, fmt.Sprint(i))
	}
	w.WantRefused(t, "the 11th", do, kms.OpCreateCustomKeyStore, servicetest.CreateStoreRequest("b"),
		kms.CodeLimitExceeded)
	w.As(w.Bob).NewStore(t, "a")
	page := &kms.DescribeCustomKeyStoresRequest{Limit: 7}
	for _, want := range []int{7, 3} {
		a := do.Must(t, kms.OpDescribeCustomKeyStores, page).(*kms.DescribeCustomKeyStoresAnswer)
		if page.Marker = a.NextMarker; len(a.CustomKeyStores) != want {
			t.Errorf("a page has %d stores, want %d", len(a.CustomKeyStores), want)
		}
	}
}

func TestKeyStoreWithAFailingProxy(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.Options{})
	store := do.NewStore(t, "a")
	update := &kms.UpdateCustomKeyStoreRequest{CustomKeyStoreID: store.CustomKeyStoreID, XksProxyUriPath: "/kms/xks/v1"}
	for _, row := range []struct {
		status     int
		code       kms.Code
		connection string
	}{
		{401, kms.CodeXksCredential, "INVALID_CREDENTIALS"},
		{403, kms.CodeXksUnreachable, "XKS_PROXY_ACCESS_DENIED"},
		{404, kms.CodeXksConfiguration, "XKS_PROXY_INVALID_CONFIGURATION"},
		{429, kms.CodeXksUnreachable, "XKS_PROXY_NOT_REACHABLE"},
		{500, kms.CodeXksResponse, "XKS_PROXY_INVALID_RESPONSE"},
		{503, kms.CodeXksUnreachable, "XKS_PROXY_NOT_REACHABLE"},
		{200, kms.CodeXksResponse, "XKS_PROXY_INVALID_RESPONSE"},
	} {
		w.Proxy.SetFault(keystoretest.Fail(row.status, "SomeException"))
		w.WantRefused(t, "create", do, kms.OpCreateCustomKeyStore, servicetest.CreateStoreRequest("b"), row.code)
		w.WantRefused(t, "update", do, kms.OpUpdateCustomKeyStore, update, row.code)
		w.WantRefused(t, "key", do, kms.OpCreateKey, servicetest.KeyIn(store, "k"), kms.CodeKeyStoreState)
		do.Must(t, kms.OpConnectCustomKeyStore, store)
		if s := describeStore(t, do, store); s.ConnectionState != kms.StoreConnected || s.ConnectionErrorCode != "" {
			t.Fatalf("connected twice: %+v", s)
		}
		do.Must(t, kms.OpDisconnectCustomKeyStore, store)
		do.Must(t, kms.OpConnectCustomKeyStore, store)
		if s := describeStore(t, do, store); s.ConnectionState != "FAILED" || s.ConnectionErrorCode != row.connection {
			t.Errorf("status %d: %+v", row.status, s)
		}
		w.Proxy.SetFault(nil)
		w.WantRefused(t, "failed", do, kms.OpConnectCustomKeyStore, store, kms.CodeKeyStoreState)
		do.Must(t, kms.OpDisconnectCustomKeyStore, store)
		do.Must(t, kms.OpConnectCustomKeyStore, store)
	}
}

func TestKeyStoreOutlivesItsKeys(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.Options{})
	store := do.NewStore(t, "a")
	w.WantRefused(t, "connected", do, kms.OpDeleteCustomKeyStore, store, kms.CodeKeyStoreState)
	key, other := do.NewKey(t, servicetest.KeyIn(store, "k")).KeyID, servicetest.KeyIn(store, "other")
	w.WantRefused(t, "twice", do, kms.OpCreateKey, servicetest.KeyIn(store, "k"), kms.CodeXksKeyInUse)
	w.WantRefused(t, "a path", do, kms.OpCreateKey, servicetest.KeyIn(store, "../k"), kms.CodeValidation)
	w.WantRefused(t, "Bob", w.As(w.Bob), kms.OpCreateKey, other, kms.CodeCustomKeyStoreNotFound)
	w.Proxy.SetFault(keystoretest.Fail(404, "KeyNotFoundException"))
	w.WantRefused(t, "unknown", do, kms.OpCreateKey, other, kms.CodeXksKeyNotFound)
	for name, value := range map[string]any{"keySpec": "AES_128", "keyStatus": "DISABLED", "keyUsage": nil} {
		w.Proxy.SetFault(keystoretest.Set(name, value))
		w.WantRefused(t, name, do, kms.OpCreateKey, other, kms.CodeXksKeyInvalid)
	}

	do.Must(t, kms.OpDisconnectCustomKeyStore, store)
	w.WantRefused(t, "disconnected", do, kms.OpCreateKey, other, kms.CodeKeyStoreState)
	servicetest.Want(t, "unavailable", servicetest.TryEncrypt(w.Node, w.Alice, key), kms.CodeInvalidState)
	do.Must(t, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
	do.WantState(t, key, kms.StateUnavailable)
	wantUnavailable := func(want int) {
		t.Helper()
		counts := w.Catalog.View().KeyKinds()
		if counts[catalog.KeyKind{Spec: "SYMMETRIC_DEFAULT", State: kms.StateUnavailable}] != want {
			t.Errorf("want %d unavailable, counted %v", want, counts)
		}
	}
	wantUnavailable(1)
	do.Must(t, kms.OpConnectCustomKeyStore, store)
	wantUnavailable(0)
	do.WantState(t, key, kms.StateDisabled)

	do.Must(t, kms.OpDisconnectCustomKeyStore, store)
	w.ScheduleDeletion(t, key, 7)
	w.WantRefused(t, "pending deletion", do, kms.OpDeleteCustomKeyStore, store, kms.CodeKeyStoreHasKeys)
	w.Advance(8 * 24 * time.Hour)
	w.Must(t, w.Root, kms.OpRelease, servicetest.ValidRequests[kms.OpRelease].Request(nil))
	w.MustRunDue(t, w.Node)
	do.Must(t, kms.OpDeleteCustomKeyStore, store)
	w.WantRefused(t, "deleted", do, kms.OpConnectCustomKeyStore, store, kms.CodeCustomKeyStoreNotFound)
}

func TestKeyStoreRaces(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.Options{})
	second := w.Cluster.Node(servicetest.Options{})
	rival := servicetest.Caller(func(op *kms.Operation, q any) (any, error) { return second.Do(w.Alice, op, q) })
	race := func(op *kms.Operation, request any, code kms.Code, first func()) {
		t.Helper()
		w.SetFaults(servicetest.BeforeFirstProposal(first))
		_, err := do(op, request)
		servicetest.Want(t, op.Name, err, code)
	}
	a, b := do.NewStore(t, "a"), do.NewStore(t, "b")
	key := servicetest.KeyIn(a, "k")
	race(kms.OpCreateKey, key, kms.CodeXksKeyInUse, func() { rival.NewKey(t, key) })
	race(kms.OpCreateKey, servicetest.KeyIn(b, "k"), kms.CodeCustomKeyStoreNotFound, func() {
		rival.Must(t, kms.OpDisconnectCustomKeyStore, b)
		rival.Must(t, kms.OpDeleteCustomKeyStore, b)
	})
	race(kms.OpCreateCustomKeyStore, servicetest.CreateStoreRequest("c"), kms.CodeKeyStoreNameInUse,
		func() { rival.NewStore(t, "c") })
}

func TestALaggingNodeCallsNoProxyForARefusedChange(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.Options{})
	forKey, forStore := w.Cluster.Node(servicetest.Options{}), w.Cluster.Node(servicetest.Options{})
	forStore.Lag(true)
	store := do.NewStore(t, "a")
	servicetest.Want(t, "catching up", forKey.CatchUp(t.Context()), "")
	forKey.Lag(true)
	do.Must(t, kms.OpDisconnectCustomKeyStore, store)
	w.Proxy.SetFault(func(e *keystoretest.Exchange) { t.Errorf("the proxy was called at %s", e.Request.URL.Path) })
	_, err := forKey.Do(w.Alice, kms.OpCreateKey, servicetest.KeyIn(store, "k"))
	servicetest.Want(t, "a key", err, kms.CodeKeyStoreState)
	_, err = forStore.Do(w.Alice, kms.OpCreateCustomKeyStore, servicetest.CreateStoreRequest("a"))
	servicetest.Want(t, "a store", err, kms.CodeKeyStoreNameInUse)
}
