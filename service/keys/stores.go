package keys

import (
	"cmp"
	"crypto/subtle"
	"errors"
	"strings"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keystore"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/validate"
)

func storeHandlers(all map[*kms.Operation]*gate.Handler) {
	replay := gate.Replay(replayedStore, gate.EmptyResponse)
	all[kms.OpCreateCustomKeyStore] = gate.Write(checkCreateStore, createStore, gate.Replay(replayedStore, storeAnswer),
		gate.AuditResponse(func(_ *gate.Request, a *kms.CreateCustomKeyStoreAnswer) []audit.Pair {
			return audit.Texts("customKeyStoreId", a.CustomKeyStoreID)
		}))
	all[kms.OpUpdateCustomKeyStore] = gate.Write(checkStoreSettings, updateStore, replay)
	all[kms.OpDeleteCustomKeyStore] = gate.Write(nil, deleteStore, replay)
	all[kms.OpConnectCustomKeyStore] = gate.Write(nil, connectStore, replay)
	all[kms.OpDisconnectCustomKeyStore] = gate.Write(nil, disconnectStore, replay)
	all[kms.OpDescribeCustomKeyStores] = gate.Read(checkDescribeStores, describeStores)
}

func errCloudHSM() error {
	return kms.Errorf(kms.CodeUnsupported,
		"AWS CloudHSM key stores (AWS_CLOUDHSM) are not supported: use EXTERNAL_KEY_STORE.")
}

func errNoStore(name string) error {
	return kms.Errorf(kms.CodeCustomKeyStoreNotFound, "The key store %s does not exist.", kms.Printable(name))
}

func errStoreState(s *kms.KeyStore, advice string) error {
	return kms.Errorf(kms.CodeKeyStoreState, "The key store %s is %s: %s.", s.ID, s.State, advice)
}

// settingsOf returns the settings of a new key store as an update of an empty one.
func settingsOf(q *kms.CreateCustomKeyStoreRequest) *kms.UpdateCustomKeyStoreRequest {
	return &kms.UpdateCustomKeyStoreRequest{
		NewCustomKeyStoreName: q.CustomKeyStoreName, XksProxyConnectivity: q.XksProxyConnectivity,
		CloudHsmClusterID: q.CloudHsmClusterID, KeyStorePassword: q.KeyStorePassword,
		XksProxyUriEndpoint: q.XksProxyUriEndpoint, XksProxyUriPath: q.XksProxyUriPath,
		XksProxyVpcEndpointServiceName:   q.XksProxyVpcEndpointServiceName,
		XksProxyVpcEndpointServiceOwner:  q.XksProxyVpcEndpointServiceOwner,
		XksProxyAuthenticationCredential: q.XksProxyAuthenticationCredential,
	}
}

func checkCreateStore(r *gate.Request, q *kms.CreateCustomKeyStoreRequest) error {
	if q.CustomKeyStoreType != kms.ExternalKeyStore || q.TrustAnchorCertificate != "" {
		return errCloudHSM()
	}
	if q.XksProxyUriEndpoint == "" || q.XksProxyUriPath == "" || q.XksProxyConnectivity == "" ||
		q.XksProxyAuthenticationCredential == nil {
		return validate.Errorf(kms.CodeValidation,
			"An external key store needs {XksProxyUriEndpoint}, {XksProxyUriPath}, "+
				"{XksProxyConnectivity} and {XksProxyAuthenticationCredential}.")
	}
	return checkStoreSettings(r, settingsOf(q))
}

func checkStoreSettings(_ *gate.Request, q *kms.UpdateCustomKeyStoreRequest) (err error) {
	if q.CloudHsmClusterID != "" || q.KeyStorePassword != "" {
		return errCloudHSM()
	}
	if cmp.Or(q.XksProxyConnectivity, kms.PublicEndpoint) != kms.PublicEndpoint ||
		q.XksProxyVpcEndpointServiceName != "" || q.XksProxyVpcEndpointServiceOwner != "" {
		return kms.Errorf(kms.CodeUnsupported,
			"VPC_ENDPOINT_SERVICE is not supported: use PUBLIC_ENDPOINT, which also works with private addresses.")
	}
	check := func(shape, name, text string) {
		if err == nil && text != "" {
			err = validate.Named(shape).CheckText(name, text)
		}
	}
	check("XksEndpoint", "xksProxyUriEndpoint", q.XksProxyUriEndpoint)
	check("XksPath", "xksProxyUriPath", q.XksProxyUriPath)
	if c := q.XksProxyAuthenticationCredential; c != nil {
		check("XksAccessKey", "xksProxyAuthenticationCredential.accessKeyId", string(c.AccessKeyID))
		check("XksSecret", "xksProxyAuthenticationCredential.rawSecretAccessKey", string(c.RawSecretAccessKey))
	}
	return err
}

func createStore(r *gate.Request, q *kms.CreateCustomKeyStoreRequest) (*gate.Change, error) {
	c, ids := &gate.Change{Event: "key_store.created"}, r.View.IDs()
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	err := r.RequireBelow(ids.KeyStoresOf(r.Scope), limits.KeyStores, "This region of the account")
	if err != nil {
		return nil, err
	}
	s := &kms.KeyStore{Schema: 1, Scope: r.Scope, ID: kms.KeyStorePrefix + newMaterialID()[:17], Created: r.LogNow(),
		State: kms.StoreDisconnected}
	defer func() { secret.Wipe(s.Secret) }()
	if err := applySettings(r, s, settingsOf(q)); err != nil {
		return nil, err
	}
	c.Answer = storeAnswer(r, s)
	return c, writeStore(r, c, s)
}

func storeAnswer(_ *gate.Request, s *kms.KeyStore) *kms.CreateCustomKeyStoreAnswer {
	return &kms.CreateCustomKeyStoreAnswer{CustomKeyStoreID: s.ID}
}

func writeStore(r *gate.Request, c *gate.Change, s *kms.KeyStore) error {
	ids := r.View.IDs()
	return c.Put(r, ids.KeyStore(s.Scope, s.ID), s, ids.KeyStoresOf(s.Scope))
}

// proxyURI returns the address of a key store's proxy in a form that can be compared.
func proxyURI(s *kms.KeyStore) string {
	return strings.TrimSuffix(strings.ToLower(s.Endpoint), ":443") + s.Path
}

// applySettings changes s as q asks. It tries new settings at the proxy, so that a slip replaces none that work.
func applySettings(r *gate.Request, s *kms.KeyStore, q *kms.UpdateCustomKeyStoreRequest) error {
	before := proxyURI(s)
	s.Name = cmp.Or(q.NewCustomKeyStoreName, s.Name)
	s.Endpoint, s.Path = cmp.Or(q.XksProxyUriEndpoint, s.Endpoint), cmp.Or(q.XksProxyUriPath, s.Path)
	for other := range r.View.KeyStores(r.Scope) {
		switch {
		case other.ID == s.ID:
		case other.Name == s.Name:
			return kms.Errorf(kms.CodeKeyStoreNameInUse, "The key store %s already has this name.", other.ID)
		case proxyURI(other) == proxyURI(s) && proxyURI(s) != before: // A merge can leave two stores at one address.
			return kms.Errorf(kms.CodeXksURIInUse, "The key store %s already has this endpoint and path.", other.ID)
		}
	}
	if given := q.XksProxyAuthenticationCredential; given != nil {
		old := s.Secret
		defer secret.Wipe(old)
		s.AccessKeyID, s.Secret = given.AccessKeyID, kms.Sensitive(given.RawSecretAccessKey)
		if subtle.ConstantTimeCompare(old, s.Secret) != 1 {
			s.CredentialSet = r.LogNow()
		}
	} else if proxyURI(s) == before {
		return nil
	}
	tried := *s
	tried.ID = ""
	_, err := checkProxy(r, &tried)
	return err
}

// healthFaults says how AWS KMS reports each fault of a health check: as an error, and as a ConnectionErrorCode.
var healthFaults = map[keystore.Fault]struct {
	code       kms.Code
	connection string
}{
	keystore.Unreachable:     {kms.CodeXksUnreachable, "XKS_PROXY_NOT_REACHABLE"},
	keystore.Throttled:       {kms.CodeXksUnreachable, "XKS_PROXY_NOT_REACHABLE"},
	keystore.TimedOut:        {kms.CodeXksUnreachable, "XKS_PROXY_TIMED_OUT"},
	keystore.Denied:          {kms.CodeXksUnreachable, "XKS_PROXY_ACCESS_DENIED"},
	keystore.BadTLS:          {kms.CodeXksConfiguration, "XKS_PROXY_INVALID_TLS_CONFIGURATION"},
	keystore.Misconfigured:   {kms.CodeXksConfiguration, "XKS_PROXY_INVALID_CONFIGURATION"},
	keystore.BadCredential:   {kms.CodeXksCredential, "INVALID_CREDENTIALS"},
	keystore.InvalidResponse: {kms.CodeXksResponse, "XKS_PROXY_INVALID_RESPONSE"},
}

// checkProxy makes a health check. The ConnectionErrorCode is empty unless the proxy failed the check.
func checkProxy(r *gate.Request, s *kms.KeyStore) (connectionErrorCode string, err error) {
	err = r.CallProxy(s, (*keystore.Client).CheckHealth)
	as := healthFaults[keystore.FaultOf(err)]
	return as.connection, keystore.Explain(err, as.code)
}

// openStore returns a key store of the caller, whose secret must be wiped.
func openStore(r *gate.Request, id string) (*kms.KeyStore, error) {
	s, err := r.View.OpenKeyStore(r.Scope, id)
	if errors.Is(err, catalog.ErrNotFound) {
		for named := range r.View.KeyStores(r.Scope) {
			if named.Name == id {
				return nil, kms.Errorf(kms.CodeCustomKeyStoreNotFound,
					"Specify the key store ID (cks-...), not its name.")
			}
		}
		return nil, errNoStore(id)
	}
	return s, err
}

// changeStore authorizes the operation, and has plan add the writes for an existing key store.
func changeStore(r *gate.Request, id, event string, plan func(*gate.Change, *kms.KeyStore) error) (
	*gate.Change, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	c := &gate.Change{Event: event, Answer: &kms.Empty{}}
	s, err := openStore(r, id)
	if err != nil {
		return nil, err
	}
	defer func() { secret.Wipe(s.Secret) }()
	return c, plan(c, s)
}

func updateStore(r *gate.Request, q *kms.UpdateCustomKeyStoreRequest) (*gate.Change, error) {
	return changeStore(r, q.CustomKeyStoreID, "key_store.updated", func(c *gate.Change, s *kms.KeyStore) error {
		if s.State == kms.StoreFailed {
			return errStoreState(s, "disconnect it first")
		}
		if s.State == kms.StoreConnected && cmp.Or(q.XksProxyUriEndpoint, s.Endpoint) != s.Endpoint {
			return errStoreState(s, "disconnect it to change its endpoint")
		}
		if err := applySettings(r, s, q); err != nil {
			return err
		}
		return writeStore(r, c, s)
	})
}

// connectStore succeeds even if the proxy fails, as at AWS, where only the store's state tells the outcome. A store
// that is connected is not checked again, so a repeated request cannot take its keys out of service.
func connectStore(r *gate.Request, q *kms.CustomKeyStoreRequest) (*gate.Change, error) {
	return changeStore(r, q.CustomKeyStoreID, "key_store.connected", func(c *gate.Change, s *kms.KeyStore) error {
		switch s.State {
		case kms.StoreFailed:
			return errStoreState(s, "disconnect it, and then connect it again")
		case kms.StoreDisconnected:
			s.State = kms.StoreConnected
			code, err := checkProxy(r, s)
			if r.ReplaceNote("connectionErrorCode", code); code != "" {
				c.Event = "key_store.failed"
				s.State, s.ErrorCode, s.ErrorMessage = kms.StoreFailed, code, kms.AsError(err).Message
			} else if err != nil {
				return err
			}
		}
		return writeStore(r, c, s)
	})
}

func disconnectStore(r *gate.Request, q *kms.CustomKeyStoreRequest) (*gate.Change, error) {
	return changeStore(r, q.CustomKeyStoreID, "key_store.disconnected", func(c *gate.Change, s *kms.KeyStore) error {
		if s.State == kms.StoreDisconnected {
			return errStoreState(s, "there is nothing to disconnect")
		}
		s.State, s.ErrorCode, s.ErrorMessage = kms.StoreDisconnected, "", ""
		return writeStore(r, c, s)
	})
}

func deleteStore(r *gate.Request, q *kms.CustomKeyStoreRequest) (*gate.Change, error) {
	return changeStore(r, q.CustomKeyStoreID, "key_store.deleted", func(c *gate.Change, s *kms.KeyStore) error {
		ids := r.View.IDs()
		keys := ids.KeysIn(s.Scope, s.ID)
		if n := r.View.Members(keys); n > 0 {
			return kms.Errorf(kms.CodeKeyStoreHasKeys, "The key store %s still has keys (%d, including keys pending "+
				"deletion). Disconnecting the store blocks their use without deleting data.", s.ID, n)
		}
		if s.State != kms.StoreDisconnected {
			return errStoreState(s, "disconnect it first")
		}
		tombstone := *s
		tombstone.Secret = nil
		return c.Delete(r, ids.KeyStore(s.Scope, s.ID), &tombstone)
	})
}

func replayedStore(r *gate.Request, rs *gate.Records) (*kms.KeyStore, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	s, err := gate.Record[kms.KeyStore](rs, fsm.KindKeyStore)
	if err == nil {
		secret.Wipe(s.Secret)
	}
	return s, err
}

func checkDescribeStores(_ *gate.Request, q *kms.DescribeCustomKeyStoresRequest) error {
	if q.CustomKeyStoreID != "" && q.CustomKeyStoreName != "" {
		return validate.Errorf(kms.CodeValidation,
			"Specify either {CustomKeyStoreId} or {CustomKeyStoreName}, but not both.")
	}
	return nil
}

func describeStores(r *gate.Request, q *kms.DescribeCustomKeyStoresRequest) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	p, err := paging.Of(r, q.Marker, q.Limit, 100)
	if err != nil {
		return nil, err
	}
	var found []*kms.KeyStore
	for s := range r.View.KeyStores(r.Scope) {
		if s.ID > p.After && cmp.Or(q.CustomKeyStoreID, s.ID) == s.ID &&
			cmp.Or(q.CustomKeyStoreName, s.Name) == s.Name {
			found = append(found, s)
		}
	}
	if name := cmp.Or(q.CustomKeyStoreID, q.CustomKeyStoreName); name != "" && found == nil {
		return nil, errNoStore(name)
	}
	shown, next := paging.Cut(p, found, func(s *kms.KeyStore) string { return s.ID })
	return &kms.DescribeCustomKeyStoresAnswer{CustomKeyStores: paging.Each(shown, storeEntry), NextMarker: next}, nil
}

func storeEntry(s *kms.KeyStore) kms.CustomKeyStoreEntry {
	return kms.CustomKeyStoreEntry{
		CustomKeyStoreID: s.ID, CustomKeyStoreName: s.Name, CustomKeyStoreType: kms.ExternalKeyStore,
		ConnectionState: s.State, ConnectionErrorCode: s.ErrorCode, ConnectionErrorMessage: s.ErrorMessage,
		CreationDate: kms.Time(s.Created),
		XksProxyConfiguration: &kms.XksProxyConfiguration{Connectivity: kms.PublicEndpoint, AccessKeyID: s.AccessKeyID,
			UriEndpoint: s.Endpoint, UriPath: s.Path},
	}
}
