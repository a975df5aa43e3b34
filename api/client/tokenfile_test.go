package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// issuing is a transport to nodes that issue sessions of one hour, in simulated time. The node "hung" never responds.
type issuing struct {
	session func(context.Context, *client.Client, string) (string, error)
	skew    time.Duration // how far the nodes' clocks are ahead

	logins, rejections atomic.Int32
	balanced           atomic.Bool // the first request to "balancer", which hangs, has been made
	down               atomic.Bool // logins fail
	sessions           sync.Map    // the end of each valid session, by token
}

func withIssuing(t *testing.T, f func(*testing.T, *issuing)) {
	synctest.Test(t, func(t *testing.T) {
		defer time.Sleep(5 * time.Minute) // Let logins and probes end.
		f(t, &issuing{session: client.TokenFile{Role: "shop", Path: fileWith(t, []byte("jwt"))}.Session()})
	})
}

func (s *issuing) client(t *testing.T, addrs ...string) *client.Client {
	return connect(t, client.Config{Addrs: addrs, HTTP: &http.Client{Transport: s}, Session: s.session})
}

func (s *issuing) RoundTrip(q *http.Request) (*http.Response, error) {
	takes, w := 10*time.Millisecond, httptest.NewRecorder()
	if q.URL.Host == "hung" || (q.URL.Host == "balancer" && !s.balanced.Swap(true)) {
		takes = time.Hour
	}
	select {
	case <-q.Context().Done():
		return nil, q.Context().Err()
	case <-time.After(takes):
	}

	end, known := s.sessions.Load(strings.TrimPrefix(q.Header.Get("Authorization"), "Bearer "))
	switch {
	case strings.HasSuffix(q.URL.Path, "web-identity"):
		token := fmt.Sprint("session", s.logins.Add(1))
		if s.down.Load() {
			refuse(kms.CodeInvalidIdentityToken)(0, w, q)
			break
		}
		s.sessions.Store(token, time.Now().Add(time.Hour))
		json.NewEncoder(w).Encode(kms.SessionAnswer{SessionToken: kms.SensitiveString(token),
			Expiration: time.Now().Add(time.Hour + s.skew)})
	case q.URL.Path == "/v1/sys/health" || (known && time.Now().Before(end.(time.Time))):
		fmt.Fprint(w, `{"can_serve_crypto":true}`)
	default:
		s.rejections.Add(1)
		refuse(kms.CodeUnauthenticated)(0, w, q)
	}
	return w.Result(), nil
}

func decryptWithin(ctx context.Context, c *client.Client, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_, err := c.Decrypt(ctx, &kms.DecryptRequest{})
	return err
}

// crowd makes 100 calls at once, which must succeed after the given total of logins.
func (s *issuing) crowd(t *testing.T, c *client.Client, limit time.Duration, logins int32) {
	t.Helper()
	failures := make([]error, 100)
	var callers sync.WaitGroup
	for i := range failures {
		callers.Go(func() { failures[i] = decryptWithin(t.Context(), c, limit) })
	}
	callers.Wait()
	if err := errors.Join(failures...); err != nil || s.logins.Load() != logins {
		t.Errorf("%d logins, want %d: %.200v", s.logins.Load(), logins, err)
	}
}

func TestCallsShareALogin(t *testing.T) {
	withIssuing(t, func(t *testing.T, s *issuing) {
		c := s.client(t, "http://a")
		s.crowd(t, c, time.Second, 1)
		s.crowd(t, s.client(t, "http://b"), time.Second, 1)
		time.Sleep(2 * time.Hour)
		s.crowd(t, c, time.Second, 2)
		if s.rejections.Load() != 0 {
			t.Error("an expired session was sent")
		}
		s.sessions.Clear()
		s.crowd(t, c, time.Second, 3)
	})
}

func TestLoginOutlastsTheCallThatStartedIt(t *testing.T) {
	for _, canceled := range []bool{true, false} {
		withIssuing(t, func(t *testing.T, s *issuing) {
			c := s.client(t, "http://a")
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			limit, want := time.Millisecond, context.DeadlineExceeded
			if canceled {
				time.AfterFunc(limit, cancel)
				limit, want = time.Hour, context.Canceled
			}
			go func() {
				began := time.Now()
				if err := decryptWithin(ctx, c, limit); !errors.Is(err, want) || time.Since(began) > time.Millisecond {
					t.Errorf("after %v: %v", time.Since(began), err)
				}
			}()
			synctest.Wait()
			s.crowd(t, c, time.Second, 1)
		})
	}
}

func TestHungNodeDoesNotHoldUpALogin(t *testing.T) {
	for _, limit := range []time.Duration{200 * time.Millisecond, 2 * time.Second} {
		for _, addrs := range [][]string{{"http://hung", "http://a"}, {"http://balancer"}} {
			withIssuing(t, func(t *testing.T, s *issuing) {
				c := s.client(t, addrs...)
				go decryptWithin(t.Context(), s.client(t, "http://hung"), time.Hour)
				synctest.Wait()
				go decryptWithin(t.Context(), c, time.Hour)
				synctest.Wait()
				s.crowd(t, c, limit, 1)
			})
		}
	}
}

func TestLoginMayTakeLongerThanAnyCall(t *testing.T) {
	withIssuing(t, func(t *testing.T, s *issuing) {
		c := s.client(t, "http://a")
		decryptWithin(t.Context(), c, 5*time.Millisecond)
		time.Sleep(time.Second)
		s.crowd(t, c, 15*time.Millisecond, 1)
	})
}

func TestSessionIsRenewedInTheBackground(t *testing.T) {
	withIssuing(t, func(t *testing.T, s *issuing) {
		c := s.client(t, "http://a")
		s.crowd(t, c, time.Second, 1)
		callFor := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
				if err := decryptWithin(t.Context(), c, 15*time.Millisecond); err != nil { // No time for a login.
					t.Fatal(err)
				}
			}
		}
		s.down.Store(true)
		callFor(55 * time.Minute)
		s.down.Store(false)
		callFor(30 * time.Minute)
		if n := s.logins.Load(); n < 50 || n > 65 || s.rejections.Load() != 0 {
			t.Errorf("%d logins and %d rejections", n, s.rejections.Load())
		}
	})
}

func TestWrongClockCausesFewLogins(t *testing.T) {
	withIssuing(t, func(t *testing.T, s *issuing) {
		s.skew = -3 * time.Hour
		c := s.client(t, "http://a")
		s.crowd(t, c, time.Second, 1)
		s.crowd(t, c, time.Second, 1)
	})
}

func TestFromEnvLogsInWithATokenFile(t *testing.T) {
	cluster := servicetest.New(t)
	now := func() time.Time { return kms.Time(cluster.Now()) }
	addr := front(t, cluster.Node(servicetest.Options{Now: now}), nil)
	root := as(t, cluster.Root, addr)
	issuer := oidctest.New(t)
	issuer.SetNow(now)
	provider, err := root.CreateOpenIDConnectProvider(t.Context(), &kms.CreateOIDCProviderRequest{
		URL: issuer.URL(), ClientIDList: []string{"lockstep"}, JWKS: issuer.Keys()})
	if err != nil {
		t.Fatal(err)
	}
	trust := fmt.Sprintf(`{"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Principal": {"Federated": %q},
		"Action": "sts:AssumeRoleWithWebIdentity", "Condition": {"StringEquals": {"%s:sub": "shop"}}}}`,
		provider.Provider.ARN, strings.TrimPrefix(issuer.URL(), "https://"))
	_, err = root.CreateRole(t.Context(),
		&kms.CreateRoleRequest{Name: "shop", AssumeRolePolicyDocument: kms.PolicyDocument(trust)})
	if err != nil {
		t.Fatal(err)
	}
	file := fileWith(t, nil)
	setVariables(t, "ADDR="+addr, "ROLE=shop", "ACCOUNT="+servicetest.Operator, "WEB_IDENTITY_TOKEN_FILE="+file)
	c, err := client.FromEnv()
	if err != nil {
		t.Fatal(err)
	}
	calls := func(refusal string) {
		t.Helper()
		who, err := c.GetCallerIdentity(t.Context())
		if refusal == "" && (err != nil || !strings.Contains(who.ARN, "assumed-role/shop/")) {
			t.Errorf("%v, %v", who, err)
		} else if refusal != "" && !strings.Contains(fmt.Sprint(err), refusal) {
			t.Errorf("want %q: %v", refusal, err)
		}
	}
	write := func(content string) {
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	calls("is empty")
	write(strings.Repeat("x", 2<<20))
	calls("too large")
	for _, encode := range []func(string) string{
		func(token string) string { return token + "\n" },
		func(token string) string { return "\ufeff" + token + "\r\n" },
		func(token string) string { return "\xff\xfe" + strings.ReplaceAll(token, "", "\x00")[1:] }, // UTF-16
	} {
		write(encode(issuer.Token(map[string]any{"aud": "lockstep", "sub": "shop"})))
		calls("")
		cluster.Advance(2 * time.Hour) // The session and the token expire.
		calls("write a new token")
	}
}
