package client_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

type handler = func(int, http.ResponseWriter, *http.Request)

func status(code int) handler {
	return func(_ int, w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }
}

// lostThen loses the first response.
func lostThen(next handler) handler {
	return func(n int, w http.ResponseWriter, q *http.Request) {
		if n == 1 {
			hangUp(n, w, q)
		}
		next(n, w, q)
	}
}

func TestLostWriteHasAnUnknownOutcome(t *testing.T) {
	cutShort := func(_ int, w http.ResponseWriter, _ *http.Request) { w.Header().Set("Content-Length", "9") }
	for name, tt := range map[string]struct {
		node  handler
		cause error // what errors.Is matches too
	}{
		"hang-up":       {hangUp, io.EOF},
		"cut short":     {cutShort, io.ErrUnexpectedEOF},
		"502":           {status(502), kms.Errorf(kms.CodeUnavailable, "")},
		"504":           {status(504), kms.Errorf(kms.CodeUnavailable, "")},
		"then sealed":   {lostThen(refuse(kms.CodeSealed)), io.EOF},
		"then denied":   {lostThen(refuse(kms.CodeAccessDenied)), kms.Errorf(kms.CodeAccessDenied, "")},
		"then rejected": {lostThen(refuse(kms.CodeUnauthenticated)), kms.Errorf(kms.CodeUnauthenticated, "")},
	} {
		for _, others := range [][]string{nil, {deadAddr(t)}} {
			addrs := append(others, newNode(t, tt.node).URL)
			_, err := connect(t, client.Config{Addrs: addrs}).CreateKey(t.Context(), &kms.CreateKeyRequest{})
			if kms.CodeOf(err) != kms.CodeOutcomeUnknown || !errors.Is(err, tt.cause) ||
				strings.Count(err.Error(), "may have") != 1 {
				t.Errorf("%s at %d addresses: %s: %v", name, len(addrs), kms.CodeOf(err), err)
			}
		}
		c := connect(t, client.Config{Addrs: []string{newNode(t, tt.node).URL}, Attempts: 1})
		if _, err := c.Decrypt(t.Context(), &kms.DecryptRequest{}); kms.CodeOf(err) == kms.CodeOutcomeUnknown {
			t.Errorf("%s, for a read: %v", name, err)
		}
		c = connect(t, client.Config{Addrs: []string{newNode(t, tt.node).URL}})
		_, err := c.Init(t.Context(), client.InitRequest{})
		wantCode(t, name+", for init", err, kms.CodeOutcomeUnknown)
	}
}

func TestLostWriteKeepsTheTypeOfItsError(t *testing.T) {
	hung := newNode(t, func(_ int, _ http.ResponseWriter, q *http.Request) { <-q.Context().Done() })
	c := connect(t, client.Config{Addrs: []string{hung.URL}, Timeout: 200 * time.Millisecond, Attempts: 1})
	_, err := c.CreateKey(t.Context(), &kms.CreateKeyRequest{})
	if _, ok := err.(*url.Error); !ok || !os.IsTimeout(err) || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("%T: %v", err, err)
	}

	c = connect(t, client.Config{Addrs: []string{newNode(t, status(502)).URL}, Attempts: 1})
	_, err = c.CreateKey(t.Context(), &kms.CreateKeyRequest{})
	if e, ok := err.(*client.Error); !ok || e.Status != 502 || e.Err.Reason != "not_a_node" {
		t.Errorf("%T: %v", err, err)
	}
}

func TestUnsentWriteHasNoUnknownOutcome(t *testing.T) {
	s := httptest.NewUnstartedServer(http.NotFoundHandler())
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	s.StartTLS()
	defer s.Close()
	plain := newNode(t, ok).URL
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	write := func(ctx context.Context, addr string, trust *tls.Config, size int, opts ...client.Option) error {
		c := connect(t, client.Config{Addrs: []string{addr, deadAddr(t)}, TLS: trust, Attempts: 1})
		_, err := c.CreateKey(ctx, &kms.CreateKeyRequest{Description: strings.Repeat("x", size)}, opts...)
		return err
	}
	for name, err := range map[string]error{
		"bad header":       write(t.Context(), plain, nil, 1, client.IdempotencyKey("a\n")),
		"refused":          write(t.Context(), deadAddr(t), nil, 1),
		"untrusted":        write(t.Context(), s.URL, nil, 1),
		"not TLS":          write(t.Context(), strings.Replace(plain, "http", "https", 1), nil, 1),
		"canceled":         write(canceled, plain, nil, 1),
		"no node to reach": write(t.Context(), newNode(t, status(503)).URL, nil, 1),
		"lost pre-check":   write(t.Context(), newNode(t, hangUp).URL, nil, 100<<10),
	} {
		if err == nil || kms.CodeOf(err) == kms.CodeOutcomeUnknown {
			t.Errorf("%s: %v", name, err)
		}
	}

	// The server's alert races with the reset of the connection, which leaves the outcome unknown.
	for range 20 {
		err := write(t.Context(), s.URL, &tls.Config{InsecureSkipVerify: true}, 1)
		if strings.Contains(err.Error(), "certificate required") && kms.CodeOf(err) == kms.CodeOutcomeUnknown {
			t.Fatal(err)
		}
	}
}

func TestDoubtOutlastsLaterRefusals(t *testing.T) {
	older := func(_ int, w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprint(w, `{"error": {"code": "invalid_request", "message": "unknown member", "request_id": "r"}}`)
	}
	for i, answers := range [][]handler{{hangUp, older}, {hangUp, refuse(kms.CodeConflict)},
		{hangUp, refuse(kms.CodeKeyStoreFailed)}, {refuse(kms.CodeAuditBlocked), refuse(kms.CodeThrottled)},
		{refuse(kms.CodeAuditBlocked), refuse(kms.CodeSealed), refuse(kms.CodeUnauthenticated)}} {
		n := newNode(t, func(n int, w http.ResponseWriter, q *http.Request) { answers[n-1](n, w, q) })
		c := connect(t, client.Config{Addrs: []string{n.URL}, Attempts: 3})
		_, err := c.CreateKey(t.Context(), &kms.CreateKeyRequest{})
		wantCode(t, fmt.Sprint("case ", i), err, kms.CodeOutcomeUnknown)
	}
}

// The message of audit_blocked can say that the change was made, whereas no_quorum says that nothing was.
func TestUnrecordedChangeOutlastsLaterRefusals(t *testing.T) {
	blocked := newNode(t, func(n int, w http.ResponseWriter, q *http.Request) {
		refuse([]kms.Code{kms.CodeAuditBlocked, kms.CodeNoQuorum}[n-1])(n, w, q)
	})
	c := connect(t, client.Config{Addrs: []string{newNode(t, refuse(kms.CodeNoQuorum)).URL, blocked.URL}})

	_, err := c.CreateKey(t.Context(), &kms.CreateKeyRequest{})
	wantCode(t, "the write", err, kms.CodeAuditBlocked)
}

func TestSessionIsRenewedAfterADeadNode(t *testing.T) {
	alive := newNode(t, func(n int, w http.ResponseWriter, q *http.Request) {
		if q.Header.Get("Authorization") != "Bearer tt" {
			refuse(kms.CodeUnauthenticated)(n, w, q)
			return
		}
		ok(n, w, q)
	})
	c := connect(t, client.Config{Addrs: []string{deadAddr(t), alive.URL},
		Session: func(_ context.Context, _ *client.Client, old string) (string, error) { return old + "t", nil }})
	if _, err := c.CreateKey(t.Context(), &kms.CreateKeyRequest{}); err != nil {
		t.Error(err)
	}
}

func TestCheckAndSetErrors(t *testing.T) {
	cluster := servicetest.New(t)
	c := as(t, cluster.Root, front(t, cluster.Node(servicetest.Options{}), nil))
	put := func(cas *int) error {
		_, err := c.PutSecret(t.Context(), &kms.PutSecretRequest{Name: "kv/a", Value: []byte(`{}`), CAS: cas})
		return err
	}
	if err := put(new(0)); err != nil {
		t.Fatal(err)
	}
	if err := put(new(0)); !errors.Is(err, kms.ErrCheckAndSet) || kms.CodeOf(err) != kms.CodeInvalidState {
		t.Error(err)
	}
	if err := c.UpdateSecret(t.Context(), &kms.UpdateSecretRequest{Name: "kv/a", CASRequired: new(true)}); err != nil {
		t.Fatal(err)
	}
	if err := put(nil); !errors.Is(err, kms.ErrCheckAndSetRequired) || errors.Is(err, kms.ErrCheckAndSet) {
		t.Error(err)
	}
}

func TestPrintingHidesCredentials(t *testing.T) {
	const secret = "hunter2"
	cfg := client.Config{Addrs: []string{"https://node"}, AccessKeyID: "AKIA", SecretAccessKey: secret,
		SessionToken: secret}
	c := connect(t, cfg)
	cfg.TLS = &tls.Config{Certificates: []tls.Certificate{{PrivateKey: secret}}}
	for _, value := range []any{cfg, &cfg, c, *c, struct{ c client.Client }{*c}, []client.Config{cfg}} {
		var out strings.Builder
		for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q", "%d"} {
			fmt.Fprintf(&out, verb, value)
		}
		slog.New(slog.NewTextHandler(&out, nil)).Info("", "value", value)
		slog.New(slog.NewJSONHandler(&out, nil)).Info("", "value", value)
		if strings.Contains(out.String(), secret) || !strings.Contains(out.String(), "AKIA") {
			t.Errorf("%T: %s", value, &out)
		}
	}
}
