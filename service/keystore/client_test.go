package keystore

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json/v2"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/keystore/keystoretest"
)

func callTo(endpoint, account, id string) Call {
	return Call{KeyID: "k", Store: &kms.KeyStore{ID: id, Scope: kms.Scope{Account: account}, Endpoint: endpoint,
		Path: "/kms/xks/v1", AccessKeyID: "A", Secret: []byte("s")}}
}

func TestConnections(t *testing.T) {
	var connections atomic.Int64
	server := httptest.NewUnstartedServer(&keystoretest.Proxy{})
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			connections.Add(1)
		}
	}
	server.StartTLS()
	defer server.Close()
	roots, call := x509.NewCertPool(), callTo(server.URL, "a", "s")
	roots.AddCert(server.Certificate())
	client := func(hosts ...string) *Client {
		reach, err := ParseReach(hosts)
		if err != nil {
			t.Fatal(err)
		}
		return New(Config{Reach: reach, Credentials: func() Credentials { return Credentials{Roots: roots} }})
	}
	node := client("127.0.0.1")
	node.config.Reach.Node = func(context.Context, netip.AddrPort) bool { return true }
	for i, c := range []*Client{client(), client("10.0.0.0/8", "xks.example"), client("127.0.0.1:1"), node} {
		if err := c.CheckHealth(call); FaultOf(err) != Unreachable || connections.Load() != 0 {
			t.Fatalf("client %d: %v", i, err)
		}
	}
	// The resolver rejects a name with an empty label without a query.
	if _, err := node.dial(t.Context(), "tcp", "no..name:1"); err == nil || err.Error() != errNotAllowed().Error() {
		t.Errorf("an unknown name: %v", err)
	}
	c := client(server.Listener.Addr().String())
	defer c.Close()
	for i := range 40 {
		// On a busy machine, net/http now and then gives up a connection that it could have kept.
		if err := c.CheckKey(call); err != nil || connections.Load() > 10 {
			t.Fatalf("%d connections: %v", connections.Load(), err)
		}
		if i == 20 {
			server.CloseClientConnections()
		}
	}
	err := c.CheckHealth(call)
	s := c.Status("s")
	if !s.Healthy || s.Managers.Active != 1 || !s.CertificateEnd.Equal(server.Certificate().NotAfter) {
		t.Errorf("%+v, %v", s, err)
	}
	roots = x509.NewCertPool()
	if err := c.CheckHealth(call); FaultOf(err) != BadTLS || c.Status("s").Healthy {
		t.Errorf("an unknown CA: %v", err)
	}
}

func TestClientCertificate(t *testing.T) {
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		server := httptest.NewUnstartedServer(&keystoretest.Proxy{})
		server.Config.ErrorLog = log.New(io.Discard, "", 0)
		server.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert, MaxVersion: version}
		server.StartTLS()
		defer server.Close()
		own := Credentials{Roots: x509.NewCertPool()}
		own.Roots.AddCert(server.Certificate())
		reach, _ := ParseReach([]string{"127.0.0.1"})
		c := New(Config{Reach: reach, Credentials: func() Credentials { return own }})
		err := c.CheckHealth(callTo(server.URL, "a", "s"))
		if FaultOf(err) != BadTLS || !strings.Contains(err.Error(), "key_store_cert_file") {
			t.Errorf("%s without a certificate: %v", tls.VersionName(version), err)
		}
		own.Certificate = server.TLS.Certificates[0]
		if err := c.CheckHealth(callTo(server.URL, "a", "s")); err != nil {
			t.Errorf("%s: %v", tls.VersionName(version), err)
		}
	}
}

func TestHTTPProxyIsAskedOnlyForListedPorts(t *testing.T) {
	proxy := httptest.NewServer(http.NotFoundHandler())
	defer proxy.Close()
	reach, _ := ParseReach([]string{"localhost:1"})
	reach.Proxy = func(*http.Request) (*url.URL, error) { return url.Parse(proxy.URL) }
	for port, want := range map[string]string{"1": "the node's HTTPS_PROXY", "2": "key_store_hosts"} {
		err := New(Config{Reach: reach}).CheckHealth(callTo("https://localhost:"+port, "a", "s"))
		if FaultOf(err) != Unreachable || !strings.Contains(err.Error(), want) {
			t.Errorf("port %s: %v", port, err)
		}
	}
}

func TestErrorsGoByName(t *testing.T) {
	for name, want := range map[string]Fault{
		"Validation": InvalidResponse, "InvalidState": KeyUnusable, "InvalidCiphertext": InvalidCiphertext,
		"InvalidKeyUsage": KeyUnusable, "AuthenticationFailed": BadCredential, "AccessDenied": Denied,
		"KeyNotFound": KeyNotFound, "InvalidUriPath": Misconfigured, "Throttling": Throttled,
		"UnsupportedOperation": InvalidResponse, "DependencyTimeout": TimedOut, "Internal": InvalidResponse,
	} {
		body := []byte(`{"errorName":"` + name + `Exception"}`)
		for _, status := range []int{400, 401, 403, 404, 418, 429, 500, 503} {
			if got := responseError(opDecrypt, status, body); got.Fault != want {
				t.Errorf("%s with status %d: %v", name, status, got)
			}
		}
		if want == KeyUnusable || want == KeyNotFound || want == InvalidCiphertext {
			want = InvalidResponse
		}
		if got := responseError(opHealth, 401, body); got.Fault != want {
			t.Errorf("%s in a health check: %v", name, got)
		}
	}
}

// TestReach only judges addresses, and connects to none.
func TestReach(t *testing.T) {
	r, err := ParseReach([]string{"xks.example", "10.0.0.0/8:8443", "[fd01::1]:443", "fd02::/16"})
	for address, want := range map[string]bool{"10.1.1.1:8443": true, "10.1.1.1:443": false, "[fd01::1]:443": true,
		"[fd02::1]:1": true} {
		if r.allows(t.Context(), "other", netip.MustParseAddrPort(address)) != want {
			t.Errorf("%s: want %t (%v)", address, want, err)
		}
	}
	if r.allows(t.Context(), "xks.example", netip.MustParseAddrPort("[fe80::1]:443")) {
		t.Error("a listed name leads to a link-local address")
	}
	for _, entry := range []string{"", "https://xks.example", "xks.example:0", ":443"} {
		if _, err := ParseReach([]string{entry}); err == nil {
			t.Errorf("%q is accepted", entry)
		}
	}
}

func TestHangingProxiesHoldFewCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var proxy keystoretest.Proxy
		var calls sync.WaitGroup
		proxy.SetFault(keystoretest.Hang)
		c := New(Config{Transport: &proxy, MaxCalls: 16})
		flood := func(account string, store int, want int64) {
			t.Helper()
			for range 10 {
				calls.Go(func() { _ = c.CheckKey(callTo("https://x", account, fmt.Sprint(store))) })
			}
			synctest.Wait()
			if got := proxy.Calls.Swap(0); got != want {
				t.Errorf("store %d gets %d calls, want %d", store, got, want)
			}
		}
		flood("a", 1, 4)
		flood("a", 2, 4)
		flood("a", 3, 0)
		flood("b", 4, 4)
		for store := 5; store < 9; store++ {
			flood("c", store, 1)
		}
		flood("d", 9, 0)
		calls.Wait()
		flood("a", 1, 1)
		calls.Wait()
		proxy.SetFault(nil)
		if err := c.CheckKey(callTo("https://x", "a", "1")); err != nil {
			t.Fatal(err)
		}
		proxy.Calls.Store(0)
		proxy.SetFault(keystoretest.Hang)
		flood("a", 1, 4)
		calls.Wait()
	})
}

type cannedResponse struct {
	status int
	body   []byte
}

func (c cannedResponse) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: c.status, Body: io.NopCloser(bytes.NewReader(c.body))}, nil
}

func FuzzResponse(f *testing.F) {
	inner, block := []byte("inner"), make([]byte, 16)
	for _, ciphertext := range [][]byte{[]byte("outer"), []byte("cut"), inner} {
		integrity := sha256.Sum256(slices.Concat(block, ciphertext, block))
		body, _ := json.Marshal(map[string][]byte{"initializationVector": block, "ciphertext": ciphertext,
			"authenticationTag": block, "ciphertextDataIntegrityValue": integrity[:]})
		f.Add(200, body)
	}
	f.Add(200, []byte(`{"ekmFleetDetails":[{"healthStatus":"DEGRADED"}],"keySpec":"AES_256","plaintext":""}`))
	f.Add(400, []byte(`{"errorName":"InvalidCiphertextException"}`))
	f.Fuzz(func(t *testing.T, status int, body []byte) {
		c, call := New(Config{Transport: cannedResponse{status, body}}), callTo("https://x", "a", "s")
		o, err := c.Encrypt(call, nil, inner)
		if err == nil && (!o.WellFormed() || len(o.Ciphertext) != len(inner) || bytes.Equal(o.Ciphertext, inner)) {
			t.Errorf("%+v is accepted", o)
		}
		decrypted := c.Decrypt(call, nil, o, func([]byte) bool { return true })
		for _, err := range []error{err, decrypted, c.CheckHealth(call), c.CheckKey(call)} {
			if FaultOf(err) == "" && (err != nil || status != 200) {
				t.Errorf("status %d: %v", status, err)
			}
		}
	})
}
