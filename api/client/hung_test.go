package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
)

// hanging is a transport to the nodes a, b and c, in simulated time. Each node is a site of its own.
type hanging struct {
	*client.Client
	// faults holds, by node, the step at which it hangs, how long its operations take, or the code of its refusal.
	faults     sync.Map
	keys       sync.Map     // the idempotency key that each node got last
	operations atomic.Int32 // requests other than for health that reached a node
}

// withHanging runs f without and with a site, on a client that prefers node a.
func withHanging(t *testing.T, cfg client.Config, f func(*testing.T, *hanging)) {
	for _, cfg.Site = range []string{"", "a"} {
		synctest.Test(t, func(t *testing.T) {
			h := new(hanging)
			cfg.Addrs = []string{"http://a", "http://b", "http://c"}
			cfg.HTTP = &http.Client{Transport: h}
			h.Client = connect(t, cfg)
			h.PreferredAddrs(t.Context())
			synctest.Wait()
			defer time.Sleep(time.Minute) // Let the last probes end.
			f(t, h)
		})
	}
}

func (h *hanging) RoundTrip(q *http.Request) (*http.Response, error) {
	ctx, name, w := q.Context(), q.URL.Host, httptest.NewRecorder()
	fault, _ := h.faults.Load(name)
	if trace := httptrace.ContextClientTrace(ctx); trace != nil {
		if trace.GetConn(name); fault != "connect" {
			trace.GotConn(httptrace.GotConnInfo{})
		}
	}
	var takes time.Duration
	if q.URL.Path != "/v1/sys/health" && fault != "connect" {
		h.operations.Add(1)
		h.keys.Store(name, strings.Join(q.Header[strings.ToLower(wire.HeaderIdempotencyKey)], ""))
		takes, _ = fault.(time.Duration)
		if j, ok := fault.(*jitter); ok {
			takes = j.next()
		}
	}
	if fault == "connect" || fault == "header" {
		takes = time.Hour
	}
	// The race detector crashes if two goroutines in a bubble receive from expired timers at once: go.dev/issue/78156.
	if takes > 0 {
		select {
		case <-ctx.Done():
		case <-time.After(takes):
		}
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	w.Header().Set(wire.HeaderRequestID, name)
	if code, ok := fault.(kms.Code); ok {
		refuse(code)(0, w, q)
	} else {
		fmt.Fprintf(w, `{"can_serve_crypto":true,"site":%q,"key_id":%[1]q}`, name)
	}
	r := w.Result()
	if fault == "body" {
		body, writer := io.Pipe()
		context.AfterFunc(ctx, func() { writer.CloseWithError(ctx.Err()) })
		r.Body = body
	}
	return r, nil
}

func (h *hanging) decryptsAt(t *testing.T, want string, deadline time.Duration) (m client.Meta) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), deadline)
	defer cancel()
	a, err := h.Decrypt(ctx, &kms.DecryptRequest{}, client.WithMeta(&m))
	if err != nil || a.KeyID != want || m.RequestID != want || m.Addr != "http://"+want {
		t.Errorf("want %s within %v, got %v, %+v, %v", want, deadline, a, m, err)
	}
	return m
}

func TestHungNodeIsLeftAndUsedAgain(t *testing.T) {
	for _, step := range []string{"connect", "header", "body"} {
		for _, deadline := range []time.Duration{10 * time.Millisecond, 2 * time.Second, time.Hour} {
			withHanging(t, client.Config{}, func(t *testing.T, h *hanging) {
				h.faults.Store("a", step)
				h.faults.Store("b", step)
				began := time.Now()
				var callers sync.WaitGroup
				for range 50 {
					callers.Go(func() { h.decryptsAt(t, "c", deadline) })
				}
				if callers.Wait(); time.Since(began) > time.Second {
					t.Errorf("%s: took %v", step, time.Since(began))
				}
				for range 20 {
					if m := h.decryptsAt(t, "c", deadline); m.Attempts != 1 {
						t.Errorf("%s: %d attempts", step, m.Attempts)
					}
					time.Sleep(time.Second)
				}
				h.faults.Delete("a")
				time.Sleep(5 * time.Second)
				h.Decrypt(t.Context(), &kms.DecryptRequest{})
				synctest.Wait()
				h.decryptsAt(t, "a", deadline)
			})
		}
	}
}

func TestCanceledWriteLeavesItsNode(t *testing.T) {
	for _, cancelAfter := range []time.Duration{time.Millisecond, time.Second / 2} {
		withHanging(t, client.Config{}, func(t *testing.T, h *hanging) {
			h.faults.Store("a", "header")
			for _, fails := range []bool{true, false} {
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				defer time.AfterFunc(cancelAfter, cancel).Stop()
				_, err := h.CreateKey(ctx, &kms.CreateKeyRequest{})
				if (err != nil) != fails || !errors.Is(err, ctx.Err()) || h.operations.Swap(0) != 1 {
					t.Errorf("canceled after %v: %v", cancelAfter, err)
				}
			}
		})
	}
}

func TestSentWriteMovesOnlyFromAHungNode(t *testing.T) {
	for fault, moves := range map[any]bool{"header": true, 1900 * time.Millisecond: false} {
		withHanging(t, client.Config{}, func(t *testing.T, h *hanging) {
			h.faults.Store("a", fault)
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			_, err := h.CreateKey(ctx, &kms.CreateKeyRequest{})
			first, _ := h.keys.Load("a")
			second, moved := h.keys.Load("b")
			if err != nil || first == "" || moved != moves || (first == second) != moves {
				t.Errorf("%v: idempotency keys %v and %v: %v", fault, first, second, err)
			}
		})
	}
}

func TestSearchesAndCeremoniesAreNotHedged(t *testing.T) {
	withHanging(t, client.Config{}, func(t *testing.T, h *hanging) {
		h.faults.Store("a", 5*time.Second)
		h.LookupEvents(t.Context(), &kms.LookupEventsRequest{})
		h.CreateRootAccessKey(t.Context(), client.RootAccessKeyRequest{})
		if n := h.operations.Load(); n != 2 {
			t.Errorf("%d requests", n)
		}
	})
}

func TestLoginAndUnsentWriteMoveOn(t *testing.T) {
	login := func(ctx context.Context, c *client.Client, _ string) (string, error) {
		_, err := c.AssumeRoleWithWebIdentity(ctx, &kms.AssumeRoleWithWebIdentityRequest{})
		return "token", err
	}
	for logins, cfg := range []client.Config{{}, {Session: login}} {
		withHanging(t, cfg, func(t *testing.T, h *hanging) {
			h.faults.Store("a", "connect")
			began := time.Now()
			_, err := h.CreateKey(t.Context(), &kms.CreateKeyRequest{})
			if n := int(h.operations.Load()); err != nil || n != 1+logins || time.Since(began) > time.Second/2 {
				t.Errorf("%d requests in %v: %v", n, time.Since(began), err)
			}
		})
	}
}

func TestOnlyAConclusiveRefusalEndsASlowAttempt(t *testing.T) {
	withHanging(t, client.Config{}, func(t *testing.T, h *hanging) {
		h.faults.Store("a", 1900*time.Millisecond)
		h.faults.Store("b", kms.CodeThrottled)
		h.faults.Store("c", kms.CodeSealed)
		h.decryptsAt(t, "a", 2*time.Second)
		h.faults.Store("c", kms.CodeKeyDisabled)
		if _, err := h.Decrypt(t.Context(), &kms.DecryptRequest{}); kms.CodeOf(err) != kms.CodeKeyDisabled {
			t.Error(err)
		}
	})
}

func TestSlowClusterGetsFewHedges(t *testing.T) {
	for _, takes := range []time.Duration{800 * time.Millisecond, 1900 * time.Millisecond, time.Hour} {
		withHanging(t, client.Config{}, func(t *testing.T, h *hanging) {
			for _, name := range []string{"a", "b", "c"} {
				h.faults.Store(name, takes)
			}
			for range 205 {
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				if _, err := h.Decrypt(ctx, &kms.DecryptRequest{}); err != nil && takes < time.Hour {
					t.Fatal(err)
				}
				cancel()
			}
			if n := h.operations.Load(); n > 260 {
				t.Errorf("%v: %d requests for 205 calls", takes, n)
			}
			if takes < time.Second {
				h.faults.Store("a", "header")
				h.faults.Delete("b")
				h.decryptsAt(t, "b", 2*time.Second)
			}
		})
	}
}

func TestClosedKeptConnectionCostsAReadNoAttempt(t *testing.T) {
	n := newNode(t, func(n int, w http.ResponseWriter, q *http.Request) {
		if n%2 == 0 {
			hangUp(n, w, q)
		}
		ok(n, w, q)
	})
	c := connect(t, client.Config{Addrs: []string{n.URL}})
	for range 2 {
		var m client.Meta
		if _, err := c.Decrypt(t.Context(), &kms.DecryptRequest{}, client.WithMeta(&m)); err != nil || m.Attempts != 1 {
			t.Error(m.Attempts, err)
		}
	}
	if _, err := c.CreateKey(t.Context(), &kms.CreateKeyRequest{}); err != nil {
		t.Error(err)
	}
}

func TestSlowOperationMovesOnlyFromAHungNode(t *testing.T) {
	calls := map[string]func(context.Context, *hanging) error{
		"RSA key pair": func(ctx context.Context, h *hanging) error {
			_, err := h.GenerateDataKeyPair(ctx, &kms.GenerateDataKeyPairRequest{KeyID: "k", KeyPairSpec: kms.RSA4096})
			return err
		},
		"import": func(ctx context.Context, h *hanging) error {
			_, err := h.GetParametersForImport(ctx, &kms.GetParametersForImportRequest{KeyID: "k"})
			return err
		},
		"search": func(ctx context.Context, h *hanging) error {
			_, err := h.LookupEvents(ctx, &kms.LookupEventsRequest{})
			return err
		},
	}
	for name, call := range calls {
		withHanging(t, client.Config{}, func(t *testing.T, h *hanging) {
			for _, node := range []string{"a", "b", "c"} {
				h.faults.Store(node, 4*time.Second)
			}
			var callers sync.WaitGroup
			for range 6 {
				callers.Go(func() {
					if err := call(t.Context(), h); err != nil {
						t.Errorf("%s: %v", name, err)
					}
				})
			}
			callers.Wait()
			if got := h.operations.Load(); got != 6 {
				t.Errorf("%s: got %d requests for slow nodes, want 6", name, got)
			}

			h.faults.Clear()
			h.faults.Store("a", time.Hour)
			time.AfterFunc(2*time.Second, func() { h.faults.Store("a", "header") })
			began := time.Now()
			if err := call(t.Context(), h); err != nil || time.Since(began) > 6*time.Second {
				t.Errorf("%s: got %v after %v, want a result from another node within 6 s", name, err,
					time.Since(began))
			}
		})
	}
}

// jitter makes each operation take between 0.4 and 2.4 s, so that a hedge often wins although no node hangs.
type jitter struct{ sent atomic.Int64 }

func (j *jitter) next() time.Duration {
	return time.Duration(400+j.sent.Add(1)*773%2000) * time.Millisecond
}

func TestOneCallInTenIsHedgedIfAllNodesAreSlow(t *testing.T) {
	for _, concurrency := range []int{1, 6, 50} {
		withHanging(t, client.Config{}, func(t *testing.T, h *hanging) {
			slow := new(jitter)
			for _, node := range []string{"a", "b", "c"} {
				h.faults.Store(node, slow)
			}

			var hedged atomic.Int32
			var callers sync.WaitGroup
			for range concurrency {
				callers.Go(func() {
					for range 300 / concurrency {
						var m client.Meta
						h.Decrypt(t.Context(), &kms.DecryptRequest{}, client.WithMeta(&m))
						hedged.Add(int32(min(m.Attempts-1, 1)))
					}
				})
			}
			callers.Wait()
			if got := hedged.Load(); got > 36 {
				t.Errorf("%d callers: got %d hedged calls of 300, want about 30", concurrency, got)
			}
		})
	}
}

// roundTripper wraps a transport, as request signers and loggers do.
type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(q *http.Request) (*http.Response, error) { return f(q) }

func TestWrappingTransportSeesWhatIsSent(t *testing.T) {
	var signed atomic.Pointer[http.Header]
	var keys sync.Map
	n := newNode(t, func(n int, w http.ResponseWriter, q *http.Request) {
		for name, values := range *signed.Load() {
			if got := q.Header.Values(name); len(got) == 0 || !slices.Equal(got, values) {
				t.Errorf("header %s: the node got %q, and the transport saw %q", name, got, values)
			}
		}
		if n == 2 {
			hangUp(n, w, q)
		}
		ok(n, w, q)
	})
	inner := new(http.Transport)
	defer inner.CloseIdleConnections()
	signer := roundTripper(func(q *http.Request) (*http.Response, error) {
		q = q.Clone(q.Context())
		signed.Store(&q.Header)
		key := q.Header.Get("X-Idempotency-Key")
		if _, repeated := keys.LoadOrStore(key, true); repeated && key != "" {
			t.Errorf("got the key %q twice, want a new one so that no gateway replays a response", key)
		}
		return inner.RoundTrip(q)
	})

	c := connect(t, client.Config{Addrs: []string{n.URL}, HTTP: &http.Client{Transport: signer}})
	for range 2 { // The second call finds its kept connection closed.
		var m client.Meta
		if _, err := c.Decrypt(t.Context(), &kms.DecryptRequest{}, client.WithMeta(&m)); err != nil || m.Attempts != 1 {
			t.Errorf("got %v after %d attempts, want success at the first", err, m.Attempts)
		}
	}
	if _, err := c.CreateKey(t.Context(), &kms.CreateKeyRequest{}); err != nil {
		t.Error(err)
	}
}
