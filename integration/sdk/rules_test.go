package sdk

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
)

// These tests script the responses of mock nodes. faults_long_test.go has real ones.

// arrival is a request that a mock node has received.
type arrival struct {
	node   int
	at     time.Time
	header http.Header
	path   string
}

// script gives each request the next response, whichever node it reaches. After the last, requests succeed.
type script struct {
	addr string // the variable LOCKSTEP_ADDR

	mu        sync.Mutex
	responses []string  // guarded by mu
	arrivals  []arrival // guarded by mu
	logins    int       // guarded by mu
	life      time.Duration
}

const (
	hangUp   = "\n"
	cutShort = "200 X\r\nContent-Length: 99\r\n\r\n{}"
)

func refusal(status int, code kms.Code, reason string, headers ...string) string {
	return fmt.Sprintf("%d X\r\n%s\r\n"+`{"error": {"code": %q, "message": "No.", "reason": %q, "request_id": "r1"}}`,
		status, strings.Join(append(headers, ""), "\r\n"), code, reason)
}

func newScript(t *testing.T, nodes int) *script {
	s := &script{life: time.Hour}
	var addrs []string
	for i := range nodes {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) { s.serve(i, w, q) }))
		t.Cleanup(node.Close)
		addrs = append(addrs, node.URL)
	}
	s.addr = "LOCKSTEP_ADDR=" + strings.Join(addrs, ",")
	return s
}

func (s *script) serve(node int, w http.ResponseWriter, q *http.Request) {
	_, _ = io.Copy(io.Discard, q.Body)
	s.mu.Lock()
	defer s.mu.Unlock()

	if q.URL.Path == "/v1/assume-role-with-web-identity" {
		s.logins++
		fmt.Fprintf(w, `{"session_token": "s%d", "expiration": %q}`, s.logins,
			time.Now().Add(s.life).Format(time.RFC3339Nano))
		return
	}

	s.arrivals = append(s.arrivals, arrival{node, time.Now(), q.Header, q.RequestURI})
	if len(s.responses) == 0 {
		fmt.Fprint(w, "{}")
		return
	}

	conn, _, _ := http.NewResponseController(w).Hijack()
	defer conn.Close()
	if s.responses[0] != hangUp {
		fmt.Fprint(conn, "HTTP/1.1 ", s.responses[0])
	}
	s.responses = s.responses[1:]
}

// play makes one call against the responses.
func (s *script) play(d *driver, o order, responses ...string) (result, []arrival) {
	s.mu.Lock()
	s.responses = responses
	s.arrivals = nil
	s.mu.Unlock()

	r := d.callAll(o)[0]

	s.mu.Lock()
	defer s.mu.Unlock()
	return r, s.arrivals
}

func (s *script) loginCount() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.logins
}

func (s *script) withAccessKey(t *testing.T, language string, env ...string) *driver {
	return startDriver(t, language, append(env, s.addr, "LOCKSTEP_ACCESS_KEY_ID=id", "LOCKSTEP_SECRET_ACCESS_KEY=s")...)
}

func (s *script) withRole(t *testing.T, language string) *driver {
	file := filepath.Join(t.TempDir(), "token")
	check(t, os.WriteFile(file, []byte("token\n"), 0o600))
	return startDriver(t, language, s.addr, "LOCKSTEP_ROLE=pod", "LOCKSTEP_WEB_IDENTITY_TOKEN_FILE="+file)
}

func TestWhichResponsesAreRetried(t *testing.T) {
	t.Parallel()
	conflict := refusal(409, kms.CodeConflict, "")
	firstCode := regexp.MustCompile(`"code": "(\w+)"`)
	cases := []struct {
		responses []string
		want      kms.Code
		attempts  int
		goStops   bool // The Go client returns the first error instead, as the REST page says.
	}{
		{[]string{hangUp}, "", 2, false},
		{[]string{cutShort}, "", 2, false},
		{[]string{"200 X\r\n\r\n<html>"}, "", 2, false},
		{[]string{"502 X\r\n\r\n<html>"}, "", 2, false},
		{[]string{refusal(503, kms.CodeSealed, ""), refusal(504, kms.CodeOutcomeUnknown, "")}, "", 3, false},
		{[]string{refusal(429, kms.CodeThrottled, kms.ReasonBusy)}, "", 2, false},
		{[]string{refusal(400, kms.CodeIssuerUnreachable, "")}, "", 2, false},
		{[]string{refusal(429, kms.CodeThrottled, "")}, "", 2, true},
		{[]string{refusal(500, kms.CodeInternal, "")}, "", 2, true},
		{[]string{refusal(409, kms.CodeKeyStoreFailed, "")}, "", 2, true},
		{[]string{conflict, conflict, conflict}, kms.CodeConflict, 3, true},
		{[]string{refusal(403, kms.CodeAccessDenied, "")}, kms.CodeAccessDenied, 1, false},
		{[]string{refusal(401, kms.CodeUnauthenticated, "")}, kms.CodeUnauthenticated, 1, false},
		{[]string{refusal(409, kms.CodeIdempotencyMismatch, "")}, kms.CodeIdempotencyMismatch, 1, false},
		{[]string{"307 X\r\nLocation: /v1/elsewhere\r\n\r\n"}, kms.CodeInvalidRequest, 1, false},
	}

	inEach(t, languages, func(t *testing.T, language string) {
		s := newScript(t, 3)
		d := s.withAccessKey(t, language)
		for _, tt := range cases {
			r, got := s.play(d, putSecret("kv/a"), tt.responses...)
			if language == "go" && tt.goStops {
				tt.attempts = 1
				tt.want = kms.Code(firstCode.FindStringSubmatch(tt.responses[0])[1])
			}
			if r.Code != tt.want || len(got) != tt.attempts {
				t.Errorf("after %q: %q in %d attempts, want %q in %d: %s", tt.responses, r.Code, len(got), tt.want,
					tt.attempts, r.Message)
			}

			for _, a := range got {
				if key := a.header.Get("Idempotency-Key"); key == "" || key != got[0].header.Get("Idempotency-Key") {
					t.Errorf("after %q: the idempotency key is missing or has changed to %q", tt.responses, key)
				}
			}
		}
	})
}

func TestClientErrorAfterARetryOfAnUncertainWrite(t *testing.T) {
	t.Parallel()
	inEach(t, languages, func(t *testing.T, language string) {
		s := newScript(t, 4)
		d := s.withAccessKey(t, language)
		olderNode := strings.Replace(refusal(400, kms.CodeInvalidRequest, ""), "No.", "unknown member", 1)
		for _, doubt := range []string{hangUp, "504 X\r\n\r\n<html>", refusal(503, kms.CodeAuditBlocked, "")} {
			for then, want := range map[string]kms.Code{
				refusal(409, kms.CodeConflict, ""):        kms.CodeOutcomeUnknown,
				refusal(409, kms.CodeKeyStoreFailed, ""):  kms.CodeOutcomeUnknown,
				refusal(403, kms.CodeAccessDenied, ""):    kms.CodeOutcomeUnknown,
				refusal(401, kms.CodeUnauthenticated, ""): kms.CodeOutcomeUnknown,
				refusal(404, kms.CodeNotFound, ""):        kms.CodeOutcomeUnknown, // The result was deleted since.
				olderNode:                                 kms.CodeOutcomeUnknown,
				"404 X\r\n\r\n<html>":                     kms.CodeOutcomeUnknown,
				refusal(409, kms.CodeInvalidState, ""):    kms.CodeInvalidState, // such as a lost check-and-set
			} {
				if r, _ := s.play(d, putSecret("kv/a"), doubt, then, then, then); r.Code != want {
					t.Errorf("a write after %q and %q: %q, want %q: %s", doubt, then, r.Code, want, r.Message)
				}
			}
		}

		denied := refusal(403, kms.CodeAccessDenied, "")
		r, _ := s.play(d, encrypt(), hangUp, denied, denied)
		if r.Code != kms.CodeAccessDenied || r.Status != 403 || r.RequestID != "r1" {
			t.Errorf("a read after a lost response: %+v, want access_denied with its status and request ID", r)
		}
		r, _ = s.play(d, putSecret("kv/a"), refusal(503, kms.CodeSealed, ""), denied)
		if r.Code != kms.CodeAccessDenied {
			t.Errorf("a write after a sealed node: %q, want access_denied", r.Code)
		}
	})
}

func TestRetryAfter(t *testing.T) {
	t.Parallel()
	inEach(t, sdks, func(t *testing.T, language string) {
		s := newScript(t, 2)
		d := s.withAccessKey(t, language)

		busy := refusal(429, kms.CodeThrottled, kms.ReasonBusy, "Retry-After: 1")
		_, got := s.play(d, encrypt(), refusal(429, kms.CodeThrottled, kms.ReasonBusy, "Retry-After: 60"), busy)
		if len(got) != 3 || got[2].node != got[1].node || got[2].at.Sub(got[1].at) < time.Second {
			t.Errorf("busy nodes got %v, want one request each, and another a second later at the second node", got)
		}

		r, got := s.play(d, putSecret("kv/a"), refusal(429, kms.CodeThrottled, "", "Retry-After: 60"))
		if r.Code != kms.CodeThrottled || len(got) != 1 {
			t.Errorf("a long rate limit gave %q after %d attempts, want throttled after one", r.Code, len(got))
		}
		r, _ = s.play(d, putSecret("kv/a"), hangUp, refusal(429, kms.CodeThrottled, "", "Retry-After: 60"))
		if r.Code != kms.CodeOutcomeUnknown {
			t.Errorf("giving up on a write in doubt gave %q, want outcome_unknown", r.Code)
		}
	})
}

// The clients classify routes by patterns, which this test holds to the route table.
func TestEveryRouteIsClassified(t *testing.T) {
	t.Parallel()
	oneNode := []string{wire.Health, wire.SealStatusOf, wire.Init, wire.Unseal, wire.UnsealRecipients,
		wire.CancelUnseal, wire.Failover, wire.Collect, wire.CancelCollect, wire.Metrics, kms.OpSeal.Name,
		kms.OpAddAutoUnseal.Name, kms.OpRestoreSnapshot.Name, kms.OpMergeSnapshot.Name}

	inEach(t, sdks, func(t *testing.T, language string) {
		s := newScript(t, 2)
		d := s.withAccessKey(t, language, "LOCKSTEP_REGION=eu-west-1", "LOCKSTEP_ACCOUNT=111122223333")
		for _, rt := range wire.Routes() {
			if rt.Name == kms.OpAssumeRoleWithWebIdentity.Name {
				continue // The script answers it.
			}

			// A name that looks like an operation must not change the class.
			o := order{Method: rt.Method, Path: pathVariable.ReplaceAllString(rt.Path, "encrypt") + "?a=b"}
			_, got := s.play(d, o, hangUp)
			once := slices.Contains(oneNode, rt.Name)
			if (len(got) == 1) != once || (once && got[0].node != 0) {
				t.Errorf("%s %s arrived as %v; only once at the first node: %t", o.Method, o.Path, got, once)
			}

			h := got[0].header
			writes := rt.Method != http.MethodGet && (rt.Operation == nil || rt.Operation.Mutates)
			if key := h.Get("Idempotency-Key"); (key != "") != writes {
				t.Errorf("%s %s has the idempotency key %q; it writes: %t", o.Method, o.Path, key, writes)
			}
			if open := rt.Open && rt.Name != wire.Metrics; (h.Get("Authorization") == "") != open {
				t.Errorf("%s %s has the credential %q; it is open: %t", o.Method, o.Path, h.Get("Authorization"), open)
			}
			if h.Get(wire.HeaderRegion) != "eu-west-1" || h.Get(wire.HeaderAccount) != "111122223333" {
				t.Errorf("%s %s lacks the region or the account: %v", o.Method, o.Path, h)
			}
		}
	})
}

func TestSessionIsSharedAndRenewed(t *testing.T) {
	t.Parallel()
	rejected := refusal(401, kms.CodeUnauthenticated, "")
	inEach(t, languages, func(t *testing.T, language string) {
		s := newScript(t, 1) // A slow login would also be sent to a second node.
		d := s.withRole(t, language)
		d.want("", slices.Repeat([]order{encrypt()}, 20)...)
		if n := s.loginCount(); n != 1 {
			t.Errorf("20 concurrent calls made %d logins, want 1", n)
		}

		r, got := s.play(d, putSecret("kv/a"), rejected)
		if r.Code != "" || len(got) != 2 || got[1].header.Get("Authorization") != "Bearer s2" {
			t.Errorf("after a rejection: %q and %v, want success with the second session", r.Code, got)
		}
		if r, got := s.play(d, encrypt(), rejected, rejected); r.Code != kms.CodeUnauthenticated || len(got) != 2 {
			t.Errorf("after two rejections: %q in %d attempts, want unauthenticated in 2", r.Code, len(got))
		}
		if r, got := s.play(d, putSecret("kv/a"), hangUp, rejected); r.Code != kms.CodeOutcomeUnknown || len(got) != 2 {
			t.Errorf("a write in doubt: %q in %d attempts, want outcome_unknown and no new session", r.Code, len(got))
		}
	})
}

func TestOneSessionServesTwoNodes(t *testing.T) {
	t.Parallel()
	inEach(t, languages, func(t *testing.T, language string) {
		s := newScript(t, 2)
		d := s.withRole(t, language)
		_, first := s.play(d, putSecret("kv/a"))
		r, got := s.play(d, putSecret("kv/a"), refusal(503, kms.CodeSealed, ""))
		if r.Code != "" || len(got) != 2 || got[0].node == got[1].node {
			t.Fatalf("got %q and %v, want success at the other node", r.Code, got)
		}

		// The logins are not counted, because a slow one is also sent to a second node.
		if want := first[0].header.Get("Authorization"); got[1].header.Get("Authorization") != want {
			t.Errorf("the other node got %q, want the first session, %q", got[1].header.Get("Authorization"), want)
		}
	})
}

func TestExpiredSessionIsNotSent(t *testing.T) {
	t.Parallel()
	inEach(t, languages, func(t *testing.T, language string) {
		s := newScript(t, 1)
		s.life = 2 * time.Second
		d := s.withRole(t, language)
		d.want("", encrypt())
		expired := time.Now().Add(s.life)

		for polls := time.NewTicker(50 * time.Millisecond); s.loginCount() == 1; <-polls.C {
			late := time.Now().After(expired)
			if _, got := s.play(d, encrypt()); late && got[0].header.Get("Authorization") == "Bearer s1" {
				t.Fatal("the client has sent an expired session")
			}
		}
	})
}
