package client_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
)

// scriptedNodes is a transport in simulated time. Each node is a site of its own.
type scriptedNodes struct {
	began time.Time

	mu      sync.Mutex
	scripts map[string][]string // each node's responses in order; the last one repeats
	asked   []string            // as NODE@TIME
	keys    map[string]bool
}

// withScripts runs f with the nodes a, b and so on. A response is ok, hang, proxy, busySECONDS or an error code.
func withScripts(t *testing.T, cfg client.Config, scripts string, f func(*testing.T, *client.Client, *scriptedNodes)) {
	synctest.Test(t, func(t *testing.T) {
		s := &scriptedNodes{began: time.Now(), scripts: map[string][]string{}, keys: map[string]bool{}}
		for i, script := range strings.Fields(scripts) {
			name := string(rune('a' + i))
			s.scripts[name] = strings.Split(script, ",")
			cfg.Addrs = append(cfg.Addrs, "http://"+name)
		}
		cfg.HTTP = &http.Client{Transport: s}
		c := connect(t, cfg)
		c.PreferredAddrs(t.Context())
		synctest.Wait()
		defer time.Sleep(time.Minute) // Let the last probes end.
		f(t, c, s)
	})
}

func (s *scriptedNodes) next(q *http.Request) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	script := s.scripts[q.URL.Host]
	s.scripts[q.URL.Host] = script[min(1, len(script)-1):]
	s.asked = append(s.asked, fmt.Sprint(q.URL.Host, "@", time.Since(s.began)))
	s.keys[strings.Join(q.Header[strings.ToLower(wire.HeaderIdempotencyKey)], "")] = true
	return script[0]
}

func (s *scriptedNodes) RoundTrip(q *http.Request) (*http.Response, error) {
	w, response := httptest.NewRecorder(), "ok"
	if q.URL.Path != "/v1/sys/health" {
		response = s.next(q)
	}
	detail := wire.ErrorDetail{Code: kms.Code(response), Message: "A sentence.", RequestID: "r1"}
	if seconds, ok := strings.CutPrefix(response, "busy"); ok {
		w.Header().Set("Retry-After", seconds)
		detail.Code = kms.CodeThrottled
		detail.Reason = kms.ReasonBusy
	}

	switch response {
	case "ok":
		fmt.Fprintf(w, `{"can_serve_crypto":true,"site":%q}`, q.URL.Host)
	case "hang":
		<-q.Context().Done()
		return nil, q.Context().Err()
	case "proxy":
		w.WriteHeader(http.StatusBadGateway)
	default:
		w.WriteHeader(door.Status(detail.Code))
		json.NewEncoder(w).Encode(wire.ErrorBody{Error: detail})
	}
	return w.Result(), nil
}

func TestSessionIsRenewedAfterABusyNode(t *testing.T) {
	cfg := client.Config{Session: func(_ context.Context, _ *client.Client, rejected string) (string, error) {
		return rejected + "t", nil
	}}
	withScripts(t, cfg, "busy1 unauthenticated,ok", func(t *testing.T, c *client.Client, _ *scriptedNodes) {
		if _, err := c.CreateKey(t.Context(), &kms.CreateKeyRequest{}); err != nil {
			t.Error(err)
		}
	})
}

func TestBusyNodes(t *testing.T) {
	type call func(context.Context, *client.Client) error
	read := func(ctx context.Context, c *client.Client) error {
		_, err := c.Decrypt(ctx, &kms.DecryptRequest{})
		return err
	}
	write := func(ctx context.Context, c *client.Client) error {
		_, err := c.CreateKey(ctx, &kms.CreateKeyRequest{})
		return err
	}
	unseal := func(ctx context.Context, c *client.Client) error {
		_, err := c.Unseal(ctx, client.UnsealRequest{Cluster: true})
		return err
	}
	status := func(ctx context.Context, c *client.Client) error {
		_, err := c.SealStatus(ctx)
		return err
	}
	both, writes := []call{read, write}, []call{write}
	const never = 24 * time.Hour
	for _, tt := range []struct {
		name     string
		calls    []call
		scripts  string
		attempts int
		deadline time.Duration
		want     string // the requests, and then the result and its time
	}{
		{"next node", both, "busy1 ok ok", 0, never, "a@0s b@0s ok@0s"},
		{"other 429", both, "throttled ok", 0, never, "a@0s throttled@0s"},
		{"no retries", both, "busy1 ok", 1, never, "a@0s throttled@0s"},
		{"all busy", both, "busy1 busy3", 0, never, "a@0s b@0s a@1s b@3s throttled@3s"},
		{"one address", both, "busy5,ok", 0, never, "a@0s a@5s ok@5s"},
		{"short deadline", both, "busy1 busy1", 0, time.Second / 2, "a@0s b@0s throttled@0s"},
		{"one node is in time", both, "busy5 busy1,ok", 0, 2 * time.Second, "a@0s b@0s b@1s ok@1s"},
		{"wait beyond Timeout", both, "busy60", 1 << 62, never, "a@0s throttled@0s"},
		{"others cannot serve", both, "no_quorum busy1", 0, never, "a@0s b@0s a@100ms b@1s throttled@1s"},
		{"denied elsewhere", both, "busy1 access_denied", 0, never, "a@0s b@0s access_denied@0s"},
		{"unknown before", writes, "outcome_unknown,busy1", 0, never, "a@0s a@100ms outcome_unknown@100ms"},
		{"unknown after", writes, "busy1 outcome_unknown", 2, never, "a@0s b@0s outcome_unknown@0s"},
		{"unrecorded change", writes, "busy1,audit_blocked", 0, never, "a@0s a@1s audit_blocked@1s"},
		{"unrecorded before", writes, "audit_blocked,busy1", 0, never, "a@0s a@100ms audit_blocked@100ms"},
		{"unrecorded elsewhere", writes, "busy1 audit_blocked", 2, never, "a@0s b@0s audit_blocked@0s"},
		{"proxy's error", writes, "busy1,proxy", 0, never, "a@0s a@1s outcome_unknown@1s"},
		{"read times out", []call{read}, "busy1 hang", 0, time.Second / 2, "a@0s b@0s throttled@500ms"},
		{"hedge waits", []call{read}, "busy1,ok hang", 0, never, "a@0s b@0s a@1s ok@1s"},
		{"never sent twice", []call{unseal}, "busy1 ok", 0, never, "a@0s throttled@0s"},
		{"about one node", []call{status}, "busy1 ok", 0, never, "a@0s a@1s throttled@1s"},
	} {
		for i, call := range tt.calls {
			for _, site := range []string{"", "a"} {
				cfg := client.Config{Attempts: tt.attempts, Site: site}
				withScripts(t, cfg, tt.scripts, func(t *testing.T, c *client.Client, s *scriptedNodes) {
					ctx, cancel := context.WithTimeout(t.Context(), tt.deadline)
					defer cancel()
					err := call(ctx, c)

					result := "ok"
					if err != nil {
						result = string(kms.CodeOf(err))
					}
					got := fmt.Sprint(strings.Join(s.asked, " "), " ", result, "@", time.Since(s.began))
					if got != tt.want || len(s.keys) != 1 {
						t.Errorf("%s, call %d, site %q: got %s with %d idempotency keys, want %s with one", tt.name, i,
							site, got, len(s.keys), tt.want)
					}
					if _, plain := err.(*client.Error); result == "throttled" && !plain {
						t.Errorf("%s: got %T, want a *client.Error", tt.name, err)
					}
				})
			}
		}
	}
}

func TestBusyNodeIsNotAvoided(t *testing.T) {
	withScripts(t, client.Config{Site: "a"}, "busy1,ok ok", func(t *testing.T, c *client.Client, s *scriptedNodes) {
		for _, want := range []string{"http://b", "http://a"} {
			var m client.Meta
			_, err := c.Decrypt(t.Context(), &kms.DecryptRequest{}, client.WithMeta(&m))
			if err != nil || m.Addr != want {
				t.Errorf("got %s and %v, want %s", m.Addr, err, want)
			}
		}
	})
}

func TestBusyRetriesEndWithTheIdempotencyKey(t *testing.T) {
	cfg := client.Config{Attempts: 1000}
	withScripts(t, cfg, "outcome_unknown,busy10", func(t *testing.T, c *client.Client, s *scriptedNodes) {
		_, err := c.CreateKey(t.Context(), &kms.CreateKeyRequest{})
		if took := time.Since(s.began); kms.CodeOf(err) != kms.CodeOutcomeUnknown || took > 11*time.Minute {
			t.Errorf("got %v after %s, want outcome_unknown after 10 minutes", err, took)
		}
	})
}
