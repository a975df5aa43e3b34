package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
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
	}
	if fault == "connect" || fault == "header" {
		takes = time.Hour
	}
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(takes):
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
