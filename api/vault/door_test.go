package vault

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// caller sends requests to a door in front of a real service.
type caller struct {
	t       testing.TB
	cluster *servicetest.Cluster
	node    *servicetest.Node
	health  *wire.HealthAnswer
	door    http.Handler
	header  http.Header
}

func (c caller) Health() wire.HealthAnswer { return *c.health }
func (c caller) SealStatus() wire.SealStatus {
	return wire.SealStatus{Initialized: c.health.Initialized, Sealed: c.health.Sealed, Threshold: 3, Shares: 5}
}

// newCaller returns a caller that is the root of a new cluster.
func newCaller(t testing.TB) caller { return newCallerAt(t, level.Newest) }

func newCallerAt(t testing.TB, taken uint32) caller {
	c := caller{t: t, cluster: servicetest.NewAt(t, taken), header: http.Header{}, health: new(wire.HealthAnswer)}
	return c.at(servicetest.Options{}).as(c.cluster.Root)
}

// at returns a copy of the caller that talks to a new node of the cluster.
func (c caller) at(o servicetest.Options) caller {
	c.node = c.cluster.Node(o)
	c.door = New(Config{Service: c.node.Service, Node: c, Door: door.New(door.Config{})}).Handler()
	return c
}

func (c caller) with(name, value string) caller {
	c.header = c.header.Clone()
	c.header.Set(name, value)
	return c
}

func (c caller) withToken(token string) caller { return c.with("X-Vault-Token", token) }

func (c caller) as(who servicetest.Credentials) caller {
	return c.withToken(who.AccessKeyID + "." + who.Secret)
}

// direct calls an operation as the root, bypassing the Vault door.
func (c caller) direct(op *kms.Operation, request any) any {
	c.t.Helper()
	a, err := c.node.Do(c.cluster.Root, op, request)
	if err != nil {
		c.t.Fatalf("%s: %v", op.Name, err)
	}
	return a
}

// user creates a user who may perform the actions, subject to condition if it is not empty.
func (c caller) user(name, condition string, actions ...string) servicetest.Credentials {
	c.t.Helper()
	if condition != "" {
		condition = `,"Condition":` + condition
	}
	c.direct(kms.OpCreateUser, &kms.CreateUserRequest{Name: name})
	c.direct(kms.OpPutUserPolicy, &kms.PutInlinePolicyRequest{Name: name, PolicyName: "p", PolicyDocument: kms.PolicyDocument(
		`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Resource":"*","Action":["kms:` + strings.Join(actions, `","kms:`) + `"]` + condition + `}]}`)})
	key := c.direct(kms.OpCreateAccessKey, &kms.IdentityRequest{Name: name}).(*kms.AccessKeyAnswer)
	return servicetest.Credentials{AccessKeyID: key.AccessKey.AccessKeyID, Secret: string(key.SecretAccessKey)}
}

type reply struct {
	*httptest.ResponseRecorder
	t    testing.TB
	what string
}

func (c caller) send(method, path, body string) reply {
	q := httptest.NewRequest(method, "/v1/"+path, strings.NewReader(body))
	q.Header = c.header
	r := reply{httptest.NewRecorder(), c.t, fmt.Sprintf("%s %s %.200s", method, path, body)}
	c.door.ServeHTTP(r, q)
	return r
}

func (c caller) get(path string) reply { return c.send("GET", path, "") }

// transit sends a PUT to a path below transit/. members is a format string for the fields of the JSON body.
func (c caller) transit(path, members string, args ...any) reply {
	return c.send("PUT", "transit/"+path, "{"+fmt.Sprintf(members, args...)+"}")
}

// is checks the status, and checks that the body contains each of the texts.
func (r reply) is(status int, texts ...string) reply {
	r.t.Helper()
	for _, text := range append(texts, "") {
		if r.Code != status || !strings.Contains(r.Body.String(), text) {
			r.t.Fatalf("%s: %d %.1500s\nwant %d %s", r.what, r.Code, r.Body, status, text)
		}
	}
	return r
}

// text returns the string at a path such as data.batch_results.0.error.
func (r reply) text(path string) string {
	r.t.Helper()
	var v any
	err := json.Unmarshal(r.Body.Bytes(), &v)
	for step := range strings.SplitSeq(path, ".") {
		if all, ok := v.([]any); ok {
			i, _ := strconv.Atoi(step)
			v = all[i]
		} else {
			members, _ := v.(map[string]any)
			v = members[step]
		}
	}
	s, ok := v.(string)
	if !ok {
		r.t.Fatalf("%s: no %s in %d %s (%v)", r.what, path, r.Code, r.Body, err)
	}
	return s
}

var encode64 = base64.StdEncoding.EncodeToString

func TestHealthAndSealStatus(t *testing.T) {
	c := newCaller(t).withToken("")
	const codes = "sys/health?uninitcode=297&sealedcode=298&activecode=299&standbycode=296"
	for _, tt := range []struct {
		health        wire.HealthAnswer
		plain, chosen int
	}{
		{wire.HealthAnswer{Sealed: true}, 501, 297},
		{wire.HealthAnswer{Initialized: true, Sealed: true}, 503, 298},
		{wire.HealthAnswer{Initialized: true}, 503, 503},
		{wire.HealthAnswer{Initialized: true, CanServeCrypto: true}, 200, 299},
	} {
		*c.health = tt.health
		sealed := fmt.Sprintf(`"sealed":%t`, tt.health.Sealed)
		c.get("sys/health").is(tt.plain, sealed, `"standby":false`)
		c.get(codes).is(tt.chosen)
		c.get("sys/seal-status").is(200, sealed, `"t":3`, `"n":5`)
	}
	for _, code := range []string{"0", "100", "1000", "x"} {
		c.get("sys/health?activecode=" + code).is(400)
	}
}

func TestMountsAreReadWithoutRightsOrLeader(t *testing.T) {
	root := newCaller(t)
	root.withToken("").get("sys/mounts/kv/tune").is(403)
	c := root.as(root.user("db", "", "Verify"))
	c.node.SetFaults(servicetest.Faults{Confirm: func() error {
		return kms.Errorf(kms.CodeCannotConfirm,
			"No leader.")
	}})
	for _, path := range []string{"sys/mounts/kv", "sys/mounts/kv/tune", "sys/internal/ui/mounts/kv/a/b"} {
		if r := c.get(path); r.text("options.version") != "2" || r.text("data.options.version") != "2" {
			t.Errorf("%s: %s", path, r.Body)
		}
	}
	c.get("sys/mounts").is(200, `"transit/"`, `"kv/"`)
	c.get("sys/mounts/transit/").is(200, `"type":"transit"`)
	c.get("sys/mounts/auth").is(400)
}

func TestEveryErrorHasVaultsForm(t *testing.T) {
	c := newCaller(t)
	for _, r := range []reply{
		c.get("sys/nothing").is(404),
		c.get("transit/keys/none").is(404, `{"errors":[]}`),
		c.get("transit/../sys/health").is(400),
		c.get("transit/encrypt/k").is(405),
		c.send("PUT", "transit/random", "{").is(400),
		c.send("PUT", "transit/random", strings.Repeat(" ", 2<<20)).is(413),
		c.withToken("wrong").send("PUT", "transit/random", "{").is(403, deadToken),
		c.with("X-Vault-Wrap-TTL", "5m").transit("random", "").is(400, "wrapping"),
		c.with("X-Vault-Namespace", "team").transit("random", "").is(400, "namespaces"),
		c.at(servicetest.Options{Sealed: true}).transit("random", "").is(503, "Vault is sealed"),
	} {
		if !strings.HasPrefix(r.Body.String(), `{"errors":[`) || r.Header().Get("Content-Type") != "application/json" {
			t.Errorf("%s: %v %s", r.what, r.Header(), r.Body)
		}
	}
}

// samplePath returns the route's path with a value for each required variable.
func samplePath(rt route) string {
	segments := strings.Split(rt.path, "/")
	for i, s := range segments {
		if strings.HasSuffix(s, "?}") {
			segments[i] = ""
		} else if s[0] == '{' {
			segments[i] = cmp.Or(map[string]string{"{form}": "plaintext"}[s], "k")
		}
	}
	return strings.Join(segments, "/")
}

func TestStrangersAreRefusedAndRecordedOnEveryRoute(t *testing.T) {
	c := newCaller(t).withToken("")
	for _, rt := range allRoutes() {
		status := 403
		switch {
		case rt.path == "sys/health" || rt.path == "sys/seal-status" || rt.path == "sys/init" ||
			rt.path == "sys/leader":
			continue
		case strings.HasSuffix(rt.path, "/login"):
			status = 400
		}
		for verb := range rt.verbs {
			before := len(c.node.Records())
			c.send(verb, samplePath(rt), "").is(status)
			if n := len(c.node.Records()) - before; n != 1 {
				t.Errorf("%s %s leaves %d records", verb, rt.path, n)
			}
		}
	}
}

func FuzzRequest(f *testing.F) {
	routes := allRoutes()
	for i := range routes {
		f.Add(uint8(i), `{"plaintext":"aGk=","input":"","bits":"128","ttl":"1d","signature":"vault:v0:AA=="}`)
		f.Add(uint8(i), `{"batch_input":[{"ciphertext":"vault:v1:AA==","context":"AA=="},{"context":1}]}`)
	}
	f.Fuzz(func(t *testing.T, n uint8, body string) {
		c := newCaller(t)
		c.transit("keys/k", "").is(200)
		r := c.send("PUT", samplePath(routes[int(n)%len(routes)]), body)
		// The caller chooses the status of a batch response.
		failed := r.Code >= 500 && !strings.Contains(r.Body.String(), "batch_results")
		if failed || r.Code != 204 && !json.Valid(r.Body.Bytes()) {
			t.Errorf("%s: %d %s", r.what, r.Code, r.Body)
		}
	})
}
