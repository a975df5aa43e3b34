package oidc

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
)

func TestCacheFreshness(t *testing.T) {
	for _, test := range []struct {
		header string
		want   time.Duration
	}{
		{"", time.Hour},
		{"public", time.Hour},
		{"public, max-age=3600, must-revalidate", time.Hour},
		{"max-age=7200", 2 * time.Hour},
		{"Max-Age=\"7200\"", 2 * time.Hour},
		{"max-age=0", 5 * time.Minute},
		{"max-age=-1", 5 * time.Minute},
		{"no-store", 5 * time.Minute},
		{"max-age=7200, no-cache", 5 * time.Minute},
		{"max-age=31536000", 24 * time.Hour},
		{"max-age=9223372036854775807", 24 * time.Hour},
		{"max-age=99999999999999999999", time.Hour},
		{"max-age=soon", time.Hour},
		{"max-age", time.Hour},
	} {
		header := http.Header{}
		if test.header != "" {
			header.Set("Cache-Control", test.header)
		}
		if got := freshness(header); got != test.want {
			t.Errorf("%q is fresh for %v, want %v", test.header, got, test.want)
		}
	}
}

func TestCacheLifetime(t *testing.T) {
	w := newWorld(t, oidctest.New(t))
	w.Intercept(func(rw http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == oidctest.KeysPath {
			rw.Header().Set("Cache-Control", "max-age=7200")
		}
		return false
	})
	w.accepts(t, w.Token(validClaims()))
	w.clock.advance(2*time.Hour - 1)
	w.accepts(t, w.Token(validClaims()))
	w.wantFetches(t, 1)
	w.clock.advance(1)
	w.accepts(t, w.Token(validClaims()))
	w.wantFetches(t, 2)
}

// TestCacheRevoked checks that a withdrawn key stops working once the cache expires, even for a token signed with that
// key.
func TestCacheRevoked(t *testing.T) {
	w := newWorld(t, oidctest.New(t))
	token := w.Token(with("exp", w.clock.Now().Add(24*time.Hour).Unix()))
	w.accepts(t, token)
	w.Rotate()
	w.clock.advance(time.Hour)
	w.refuses(t, token, UnknownKey)

	// An empty key set is also a valid response.
	token = w.Token(with("exp", w.clock.Now().Add(24*time.Hour).Unix()))
	w.clock.advance(time.Minute)
	w.accepts(t, token)
	w.Intercept(func(rw http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == oidctest.KeysPath {
			_, _ = io.WriteString(rw, `{"keys":[]}`)
			return true
		}
		return false
	})
	w.clock.advance(time.Hour)
	w.refuses(t, token, UnknownKey)
}

func TestCacheRotation(t *testing.T) {
	for name, option := range map[string]oidctest.Option{
		"kid":    oidctest.Header("typ", "JWT"),
		"no kid": oidctest.Header("kid", nil),
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, oidctest.New(t))
			w.accepts(t, w.Token(validClaims(), option))
			w.Rotate()
			w.accepts(t, w.Token(validClaims(), option))
			w.wantFetches(t, 2)
			w.accepts(t, w.Token(validClaims(), option))
			w.wantFetches(t, 2)
		})
	}
}

// TestCacheRefetchLimit floods a verifier with made-up key ids.
func TestCacheRefetchLimit(t *testing.T) {
	w := newWorld(t, oidctest.New(t))
	flood := func() {
		t.Helper()
		for i := range 20 {
			w.refuses(t, w.Token(validClaims(), oidctest.Header("kid", fmt.Sprint("made up ", i))), UnknownKey)
		}
	}
	w.accepts(t, w.Token(validClaims()))
	flood()
	w.wantFetches(t, 2)
	w.clock.advance(refetchInterval - 1)
	flood()
	w.wantFetches(t, 2)
	w.accepts(t, w.Token(validClaims()))
	w.clock.advance(1)
	flood()
	w.wantFetches(t, 3)
	// A wrong signature for a known key does not trigger a fetch.
	w.clock.advance(refetchInterval)
	token := w.Token(validClaims())
	w.refuses(t, token[:len(token)-4]+"AAAA", Signature)
	w.wantFetches(t, 3)
}

// TestCacheNewer checks that a caller with an outdated key set gets the newer cached keys without a fetch.
func TestCacheNewer(t *testing.T) {
	w := newWorld(t, oidctest.New(t))
	ctx := context.Background()
	old, err := w.verifier.currentKeys(ctx, w.provider)
	if err != nil {
		t.Fatal(err)
	}
	w.Rotate()
	w.accepts(t, w.Token(validClaims()))
	got, err := w.verifier.refetchKeys(ctx, w.provider, old)
	if err != nil || got == old || got.keys[0].id != w.KeyID(jose.ES256) {
		t.Errorf("keys %v, %v", got, err)
	}
	w.wantFetches(t, 2)
}

func TestCacheStale(t *testing.T) {
	withFakeTime(t, func(t *testing.T, w *world) {
		token := w.Token(with("exp", time.Now().Add(72*time.Hour).Unix()))
		asked := func(want int) {
			t.Helper()
			if got := w.Requests(oidctest.DiscoveryPath); got != want {
				t.Fatalf("%d requests, want %d", got, want)
			}
		}
		w.accepts(t, token)
		w.Intercept(unavailable)

		time.Sleep(defaultFresh)
		w.accepts(t, token)
		asked(2)
		time.Sleep(staleInterval - 1)
		w.accepts(t, token)
		asked(2)
		time.Sleep(time.Nanosecond)
		w.accepts(t, token)
		asked(3)
		// A key that is missing from the stale set triggers another attempt.
		w.refuses(t, w.Token(validClaims(), oidctest.Header("kid", "new")), Unreachable)
		asked(4)
		time.Sleep(maxStale - staleInterval - retryInterval - 1)
		w.accepts(t, token)
		time.Sleep(retryInterval + 1)
		w.refuses(t, token, Unreachable)
		w.Intercept(nil)
		w.accepts(t, token)
	})
}

// TestCacheRefetchFails checks that the known keys are kept if a fetch for an unknown key fails. The first token after
// the issuer recovers finds the new key.
func TestCacheRefetchFails(t *testing.T) {
	withFakeTime(t, func(t *testing.T, w *world) {
		old := w.Token(validClaims())
		w.accepts(t, old)
		w.Rotate()
		w.Intercept(unavailable)
		for range 3 {
			w.refuses(t, w.Token(validClaims()), Unreachable)
			w.accepts(t, old)
		}
		w.Intercept(nil)
		w.accepts(t, w.Token(validClaims()))
		w.refuses(t, w.Token(validClaims(), oidctest.Header("kid", "made up")), UnknownKey)
		if got := w.Requests(oidctest.DiscoveryPath); got != 5 {
			t.Fatalf("%d requests, want 5", got)
		}
	})
}

// TestCacheReturn checks that the first login after an issuer recovers succeeds, whenever that is. Until then the
// issuer is contacted at most once a second.
func TestCacheReturn(t *testing.T) {
	for _, away := range []time.Duration{1, retryInterval / 2, retryInterval, time.Minute} {
		withFakeTime(t, func(t *testing.T, w *world) {
			w.Intercept(unavailable)
			w.refuses(t, w.Token(validClaims()), Unreachable)
			begin := time.Now()
			for range 5 {
				w.refuses(t, w.Token(validClaims()), Unreachable)
			}
			if got := w.Requests(oidctest.DiscoveryPath); got != 6 || time.Since(begin) != 5*retryInterval {
				t.Errorf("%d requests in %v", got, time.Since(begin))
			}
			time.Sleep(away)
			w.Intercept(nil)
			w.accepts(t, w.Token(validClaims()))
		})
	}
}

// TestCacheCrowd runs 200 logins a second while the issuer does not respond. The issuer gets one request at a time.
// After the first failure, logins wait only briefly.
func TestCacheCrowd(t *testing.T) {
	withBlockedIssuer(t, func(t *testing.T, w *world, release func()) {
		token := w.Token(with("exp", time.Now().Add(time.Hour).Unix()))
		w.refuses(t, token, Unreachable)
		const seconds, each = 15, 200
		took := make(chan time.Duration, seconds*each)
		for range seconds {
			for range each {
				go func() {
					begin := time.Now()
					if w.verify(token) == nil {
						t.Error("a login without keys")
					}
					took <- time.Since(begin)
				}()
				time.Sleep(time.Second / each)
			}
		}
		time.Sleep(retryWait)
		for range seconds * each {
			if d := <-took; d > retryWait {
				t.Fatalf("a login took %v", d)
			}
		}
		attempts := w.Requests(oidctest.DiscoveryPath)
		if most := 1 + int((seconds*time.Second+retryWait)/fetchTimeout); attempts < 2 || attempts > most+1 {
			t.Errorf("%d requests", attempts)
		}
		release()
		time.Sleep(fetchTimeout)
		w.accepts(t, token)
	})
}

// One failed fetch must not fail a burst of logins that arrives after the issuer has recovered.
func TestBurstAfterAFailure(t *testing.T) {
	withBlockedIssuer(t, func(t *testing.T, w *world, release func()) {
		token := w.Token(with("exp", time.Now().Add(time.Hour).Unix()))
		w.refuses(t, token, Unreachable)
		release()

		errs := make(chan error, 100)
		for range cap(errs) {
			go func() { errs <- w.verify(token) }()
		}
		for range cap(errs) {
			if err := <-errs; err != nil {
				t.Error(err)
			}
		}
	})
}

// inProcess serves requests without a network, so that a synctest bubble can see every blocked goroutine.
type inProcess struct{ http.Handler }

func (h inProcess) RoundTrip(r *http.Request) (*http.Response, error) {
	done := make(chan *http.Response, 1)
	go func() {
		recorder := httptest.NewRecorder()
		h.ServeHTTP(recorder, r)
		done <- recorder.Result()
	}()
	select {
	case response := <-done:
		return response, nil
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
}

// withFakeTime runs f in a synctest bubble, whose clock the issuer and the verifier share. It fails if a goroutine is
// leaked.
func withFakeTime(t *testing.T, f func(t *testing.T, w *world)) {
	issuer := oidctest.New(t)
	w := newWorld(t, issuer)
	synctest.Test(t, func(t *testing.T) {
		issuer.SetNow(time.Now)
		w.verifier = New(Config{Transport: func(*x509.CertPool) http.RoundTripper { return inProcess{issuer} }})
		f(t, w)
	})
}

// withBlockedIssuer is like withFakeTime, but the issuer's requests block until release is called or they are
// cancelled.
func withBlockedIssuer(t *testing.T, f func(t *testing.T, w *world, release func())) {
	withFakeTime(t, func(t *testing.T, w *world) {
		gate := make(chan struct{})
		w.Intercept(func(_ http.ResponseWriter, r *http.Request) bool {
			select {
			case <-gate:
			case <-r.Context().Done():
			}
			return false
		})
		f(t, w, func() { close(gate) })
	})
}

func TestCacheSingleFlight(t *testing.T) {
	withBlockedIssuer(t, func(t *testing.T, w *world, release func()) {
		const callers = 50
		errs := make(chan error, 2*callers)
		verify := func(token string) {
			for range callers {
				go func() { errs <- w.verify(token) }()
			}
			synctest.Wait()
		}
		verify(w.Token(validClaims()))
		release()
		for range callers {
			if err := <-errs; err != nil {
				t.Fatal(err)
			}
		}
		w.wantFetches(t, 1)

		// Callers that need a rotated key also share one fetch, despite the refetch limit.
		w.Rotate()
		verify(w.Token(validClaims()))
		for range callers {
			if err := <-errs; err != nil {
				t.Fatal(err)
			}
		}
		w.wantFetches(t, 2)
	})
}

// TestCacheCancel cancels one of two callers. That caller returns immediately, and the fetch continues for the other.
func TestCacheCancel(t *testing.T) {
	withBlockedIssuer(t, func(t *testing.T, w *world, release func()) {
		ctx, cancel := context.WithCancel(context.Background())
		first, second := make(chan error), make(chan error)
		go func() {
			_, err := w.verifier.Verify(ctx, w.provider, w.Token(validClaims()))
			first <- err
		}()
		synctest.Wait()
		go func() { second <- w.verify(w.Token(validClaims())) }()
		synctest.Wait()
		cancel()
		err := <-first
		wantFailure(t, err, Unreachable)
		if !errors.Is(err, context.Canceled) {
			t.Errorf("cause %v", errors.Unwrap(err))
		}
		release()
		if err := <-second; err != nil {
			t.Fatal(err)
		}
		w.wantFetches(t, 1)
	})
}

// TestCacheSlow uses an issuer that never responds. A single fetch is made, and it times out.
func TestCacheSlow(t *testing.T) {
	withBlockedIssuer(t, func(t *testing.T, w *world, _ func()) {
		begin := time.Now() // The bubble's clock advances only when all goroutines are blocked.
		err := w.verify(w.Token(validClaims()))
		wantFailure(t, err, Unreachable)
		if !errors.Is(err, context.DeadlineExceeded) || time.Since(begin) != fetchTimeout {
			t.Errorf("after %v: %v", time.Since(begin), errors.Unwrap(err))
		}
		w.refuses(t, w.Token(validClaims()), Unreachable)
		if time.Since(begin) != fetchTimeout+retryWait {
			t.Errorf("the next one took until %v", time.Since(begin))
		}
		time.Sleep(fetchTimeout)
	})
}

func TestCacheBound(t *testing.T) {
	v := New(Config{})
	v.mu.Lock()
	defer v.mu.Unlock()
	kept := &Provider{Issuer: "https://kept.example"}
	s := v.stateOf(kept)
	for i := range 2 * maxCachedIssuers {
		v.stateOf(&Provider{Issuer: fmt.Sprintf("https://issuer-%d.example", i)})
		if len(v.issuers) > maxCachedIssuers {
			t.Fatalf("%d sources", len(v.issuers))
		}
		if v.stateOf(kept) != s {
			t.Fatal("the source that is used most was forgotten")
		}
	}
	if v.stateOf(&Provider{Issuer: kept.Issuer, CA: "other"}) == s {
		t.Error("two CAs share a source")
	}
}

func TestVerifyConcurrent(t *testing.T) {
	w := newWorld(t, oidctest.New(t))
	claims := with("exp", w.clock.Now().Add(24*time.Hour).Unix()) // Other goroutines also advance the clock.
	errs := make(chan error)
	const callers = 8
	for i := range callers {
		go func() {
			var failed []string
			for j := range 20 {
				w.clock.advance(time.Minute)
				if i == 0 && j%5 == 0 {
					w.Rotate()
				}
				// A rotation may happen after a token is signed, so an unknown key is not an error.
				var e *Error
				if err := w.verify(w.Token(claims)); errors.As(err, &e) && e.Failure != UnknownKey {
					failed = append(failed, err.Error())
				}
			}
			if failed != nil {
				errs <- errors.New(strings.Join(failed, " "))
				return
			}
			errs <- nil
		}()
	}
	for range callers {
		if err := <-errs; err != nil {
			t.Error(err)
		}
	}
}
