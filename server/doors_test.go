package server

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/lean"
	"github.com/lockstep-kms/lockstep/api/vault"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/server/logs"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// failing is a service that fails every call with err. If err is nil, it returns a response that no door can encode.
type failing struct{ err error }

func (f failing) Do(context.Context, *gate.Call) (*gate.Result, error) {
	if f.err == nil {
		return &gate.Result{Answer: &kms.EncryptAnswer{KeyID: "\xff"}}, nil
	}
	return nil, f.err
}

// requests holds one request for each door that serves operations.
var requests = map[string]struct {
	path, body, target string
	json               bool
}{
	"rest":   {path: "/v1/keys/k/encrypt", body: `{"plaintext":""}`, json: true},
	"awskms": {path: "/", body: `{"KeyId":"k","Plaintext":"YQ=="}`, target: "TrentService.Encrypt", json: true},
	"sts":    {path: "/", body: "Version=2011-06-15&Action=GetCallerIdentity"},
	"iam":    {path: "/", body: "Version=2010-05-08&Action=ListUsers"},
	"kmip":   {}, // see askKMIP
	"vault":  {path: "/v1/transit/random"},
	"xks":    {path: "/xks/us-east-1/kms/xks/v1/health", body: `{"requestMetadata":{"awsPrincipalArn":"p","kmsOperation":"o","kmsRequestId":"r"}}`},
}

// ask sends one request through a door. It returns the log lines at debug level and above, and the request ID from the
// response.
func ask(t *testing.T, name string, svc failing) (lines []map[string]any, id string) {
	t.Helper()
	var log bytes.Buffer
	l := logs.New(config.Log{Level: "debug", Format: "json"}, "n", nil, &log)
	d := door.New(door.Config{Logger: l.Of("api")})
	if name == kms.KMIPDoor {
		id = askKMIP(t, d, svc)
	} else {
		id = askHTTP(t, name, d, svc)
	}
	for line := range strings.Lines(log.String()) {
		var fields map[string]any
		if err := json.Unmarshal([]byte(line), &fields); err != nil {
			t.Fatal(err)
		}
		lines = append(lines, fields)
	}
	return lines, id
}

func askHTTP(t *testing.T, name string, d *door.Door, svc failing) (id string) {
	cfg := config.Default()
	cfg.Regions = []string{"us-east-1"}
	router := d.Router()
	mountOperationDoors(router, d, cfg, "1", svc, nil)
	r := requests[name]
	q := httptest.NewRequest("POST", r.path, strings.NewReader(r.body))
	if r.target != "" {
		q.Header.Set("X-Amz-Target", r.target)
	}
	w := httptest.NewRecorder()
	h := d.Handler(router)
	if name == "vault" {
		h = vault.New(vault.Config{Service: svc, Door: d}).Handler()
	}
	h.ServeHTTP(w, q)
	if w.Code < 500 {
		t.Fatalf("%s answers %d %s", name, w.Code, w.Body)
	}
	return w.Header().Get(wire.HeaderRequestID)
}

func TestEveryDoorIsAsked(t *testing.T) {
	page, err := os.ReadFile("../docs/reference/audit-records.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range door.Names {
		// The console needs a node, so TestFailuresAreLogged in api/console covers it.
		if _, asked := requests[name]; !asked && name != kms.ConsoleDoor {
			t.Errorf("the door %s has no row in requests", name)
		}
		if !strings.Contains(string(page), "`"+name+"`") {
			t.Errorf("docs/reference/audit-records.md does not name the door %s", name)
		}
	}
}

// A request that a door rejects by itself is counted for that door, whatever the request claims to be.
func TestDoorsCountWhatTheyRefuse(t *testing.T) {
	for name, tt := range map[string]struct {
		method, path, target, body, want string
	}{
		"no such path":              {method: "GET", path: "/v1/nothing", want: "none not_found"},
		"no such method":            {method: "DELETE", path: "/v1/keys", want: "none method_not_allowed"},
		"a dot segment":             {method: "GET", path: "/v1/../keys", want: "none invalid_request"},
		"unknown target":            {method: "POST", path: "/", target: "TrentService.Unheard", want: "awskms not_found"},
		"unknown action":            {method: "POST", path: "/", body: "Version=2011-06-15&Action=Unheard", want: "sts not_found"},
		"unknown action of IAM":     {method: "POST", path: "/", body: "Version=2010-05-08&Action=Unheard", want: "iam not_found"},
		"malformed, unknown action": {method: "POST", path: "/", body: "Action=Unheard&%", want: "sts invalid_request"},
		"too large a form":          {method: "POST", path: "/", body: strings.Repeat("a", 5000), want: "sts too_large"},
		"no path of XKS":            {method: "POST", path: "/xks/mars/kms/xks/v1/health", want: "xks not_found"},
		"no method of XKS":          {method: "GET", path: "/xks/us-east-1/kms/xks/v1/health", want: "xks method_not_allowed"},
		"a call that fails":         {method: "GET", path: "/v1/keys"},
	} {
		var got []string
		d := door.New(door.Config{BodyLimit: 4096, Refused: func(of string, code kms.Code) { got = append(got, of+" "+string(code)) }})
		router := d.Router()
		cfg := config.Default()
		cfg.Regions = []string{"us-east-1"}
		mountOperationDoors(router, d, cfg, "1", failing{kms.Errorf(kms.CodeAccessDenied, "No.")}, nil)
		q := httptest.NewRequest(tt.method, tt.path, strings.NewReader(tt.body))
		if tt.target != "" {
			q.Header.Set("X-Amz-Target", tt.target)
		}
		d.Handler(router).ServeHTTP(httptest.NewRecorder(), q)
		if strings.Join(got, ", ") != tt.want {
			t.Errorf("%s: %q, want %q", name, got, tt.want)
		}
	}
}

// Every door logs a failure once, under the request ID from the response. A node-wide outage is not logged as an error
// for each request.
func TestEveryDoorLogsWhyItFailed(t *testing.T) {
	for name, r := range requests {
		for what, tt := range map[string]struct {
			svc   failing
			level slog.Level
			cause string
		}{
			"a plain error":               {failing{errors.New("the disk burns")}, slog.LevelError, "the disk burns"},
			"an internal error, no cause": {failing{kms.Errorf(kms.CodeInternal, "A record is odd.")}, slog.LevelError, "A record is odd."},
			"unavailable, with a cause":   {failing{kms.Errorf(kms.CodeNoQuorum, "No.").WithCause(errors.New("no leader"))}, slog.LevelDebug, "no leader"},
			"unknown outcome, with cause": {failing{kms.Errorf(kms.CodeOutcomeUnknown, "No.").WithCause(errors.New("too late"))}, slog.LevelDebug, "too late"},
			"an answer that has no UTF-8": {failing{}, slog.LevelError, "UTF-8"},
		} {
			if tt.svc.err == nil && !r.json {
				continue // This door's responses have other types.
			}
			lines, id := ask(t, name, tt.svc)
			if len(lines) != 1 || lines[0]["level"] != tt.level.String() || lines[0]["request_id"] != id || !strings.Contains(lines[0]["cause"].(string), tt.cause) {
				t.Errorf("%s, %s: request %s, log %v", name, what, id, lines)
			}
		}
	}
}

// Every request passes the listener, so without api/lean's listener none reaches its parser.
func TestLeanHTTPCanBeTurnedOff(t *testing.T) {
	for value, want := range map[string]bool{"": true, "true": true, "false": false} {
		env := func(name string) (string, bool) { return value, name == "LOCKSTEP_LEAN_HTTP" && value != "" }
		cfg, _ := config.Load("", env, nil) // The error is about the settings that are left out.
		s := &Server{node: &node{cfg: cfg}, http: &http.Server{}}
		listener, _ := s.leanListener(&net.TCPListener{}, s.http)
		if _, got := listener.(*lean.Listener); got != want {
			t.Errorf("LOCKSTEP_LEAN_HTTP=%s: the listener is %T", value, listener)
		}
	}
}
