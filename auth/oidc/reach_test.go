package oidc

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/internal/egress"
)

// TestReach checks that both the issuer's address and the address of its keys are checked when they are dialed.
func TestReach(t *testing.T) {
	elsewhere := oidctest.New(t)
	port := elsewhere.URL()[strings.LastIndexByte(elsewhere.URL(), ':'):]
	for name, places := range map[string][]string{"a node's port": nil, "the same, listed": {"127.0.0.0/8", "::1"}, "not listed": {"192.0.2.0/24"}} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, oidctest.New(t))
			w.Intercept(func(rw http.ResponseWriter, r *http.Request) bool {
				if r.URL.Path == oidctest.DiscoveryPath {
					_, _ = fmt.Fprintf(rw, `{"issuer":%q,"jwks_uri":%q}`, w.URL(), elsewhere.URL()+oidctest.KeysPath)
					return true
				}
				return false
			})
			reach, err := egress.ParseReach(places)
			if err != nil {
				t.Fatal(err)
			}
			reach.Node = func(_ context.Context, at netip.AddrPort) bool { return strings.HasSuffix(at.String(), port) }
			w.verifier = New(Config{Now: w.clock.Now, Reach: reach})
			w.refuses(t, w.Token(validClaims()), Unreachable)
			if asked := w.Requests(oidctest.DiscoveryPath) > 0; asked != (name != "not listed") || elsewhere.Requests(oidctest.KeysPath) > 0 {
				t.Errorf("the issuer was asked: %v; the keys %d times", asked, elsewhere.Requests(oidctest.KeysPath))
			}
		})
	}
}

func TestProxyThatRefusesAddresses(t *testing.T) {
	proxy := httptest.NewServer(http.NotFoundHandler())
	defer proxy.Close()
	v := New(Config{Reach: egress.Reach{Proxy: func(*http.Request) (*url.URL, error) { return url.Parse(proxy.URL) }}})
	_, err := v.dial(t.Context(), "tcp", strings.Replace(proxy.URL, "http://127.0.0.1", "localhost", 1))
	if !errors.Is(err, egress.ErrProxy) || !strings.HasSuffix(err.Error(), "list its name in issuer_hosts") {
		t.Error(err)
	}
}

// TestPace checks that unauthenticated callers cannot make a node exceed the fetch rate limits, with any number of
// accounts and issuers.
func TestPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for name, c := range map[string]struct {
			issuer func(i int) string
			burst  int
			every  time.Duration
		}{
			"one issuer": {func(int) string { return "a" }, burstIssuer, intervalIssuer},
			"all":        {func(i int) string { return fmt.Sprint(i) }, burstAll, intervalAll},
		} {
			p := fetchLimiter{fullAt: map[string]time.Time{}}
			began := time.Now()
			for i := range c.burst + 3 {
				if err := p.wait(t.Context(), fmt.Sprint(i), c.issuer(i)); err != nil {
					t.Fatal(err)
				}
			}
			if got := time.Since(began); got != 3*c.every {
				t.Errorf("%s: 3 fetches beyond the burst waited %v", name, got)
			}
			soon, cancel := context.WithTimeout(t.Context(), c.every/2)
			if err := p.wait(soon, "new", c.issuer(0)); !errors.Is(err, errTooManyFetches) {
				t.Errorf("%s: a fetch that would come too late: %v", name, err)
			}
			cancel()
			time.Sleep(time.Hour)
			if err := p.wait(t.Context(), "0", "a"); err != nil || len(p.fullAt) != 3 {
				t.Errorf("%s: after a pause: %v, %d are remembered", name, err, len(p.fullAt))
			}
		}
	})
}

// TestOwnersApart lets three accounts flood the verifier with fetches from clients that do not wait. Logins of other
// accounts must still work, with cached and with newly fetched keys, even for an issuer that the three also trust.
func TestOwnersApart(t *testing.T) {
	withFakeTime(t, func(t *testing.T, w *world) {
		w.verifier = New(Config{Transport: func(*x509.CertPool) http.RoundTripper { return inProcess{w.Issuer} }})
		token := w.Token(with("exp", time.Now().Add(time.Hour).Unix()))
		w.provider.Owner = "known"
		w.accepts(t, token)
		gone, cancel := context.WithCancel(t.Context())
		cancel()
		defer time.Sleep(2 * fetchTimeout) // Wait until the last fetch has ended.
		changes := 0
		crowd := func() {
			for i := range 300 {
				p := &Provider{Owner: fmt.Sprint(i % 3), Issuer: fmt.Sprintf("https://issuer-%d.example", i)}
				if i < 30 {
					changes++
					p.Issuer, p.CA = w.URL(), w.provider.CA+strings.Repeat("\n", changes)
				}
				_, _ = w.verifier.currentKeys(gone, p)
			}
			synctest.Wait()
		}
		for range 30 {
			crowd()
			time.Sleep(time.Second)
		}
		crowd()
		asked := w.Requests(oidctest.DiscoveryPath)
		w.accepts(t, token)
		if got := w.Requests(oidctest.DiscoveryPath); got != asked {
			t.Error("known keys were forgotten")
		}
		for i := range 6 {
			crowd()
			w.provider.Owner = fmt.Sprint("new ", i)
			w.accepts(t, token)
		}
	})
}

// TestFetchesArePaced logs in to many accounts that trust the same issuer at once.
func TestFetchesArePaced(t *testing.T) {
	w := newWorld(t, oidctest.New(t))
	synctest.Test(t, func(t *testing.T) {
		w.verifier = New(Config{Now: w.clock.Now, Transport: func(*x509.CertPool) http.RoundTripper { return inProcess{w.Issuer} }})
		began := time.Now()
		for i := range burstIssuer + 2 {
			w.provider.Owner = fmt.Sprint(i)
			w.accepts(t, w.Token(validClaims()))
		}
		if got := time.Since(began); got != 2*intervalIssuer {
			t.Errorf("%d fetches took %v", burstIssuer+2, got)
		}
	})
}
