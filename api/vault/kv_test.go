package vault

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestKV(t *testing.T) {
	c := newCaller(t)
	const value, absent = `{"z":"ü","n":12345678901234567890.0,"o":[null,{}]}`, `{"errors":[]}`
	for _, step := range []struct {
		request, body string
		status        int
		has           string
	}{
		{"GET kv/config", "", 200, `{"cas_required":false,"delete_version_after":"0s","max_versions":0}`},
		{"GET kv/data/a", "", 404, absent},
		{"GET kv/metadata/a", "", 404, absent},
		{"GET kv/metadata/?list=true", "", 404, absent},
		{"DELETE kv/data/a", "", 204, ""},
		{"POST kv/data/a", `{"data":` + value + `,"options":{"cas":0}}`, 200, `"custom_metadata":null,"deletion_time":"","destroyed":false,"version":1}`},
		{"PUT kv/data/a", `{"data":{},"options":{"cas":0}}`, 400, `["check-and-set parameter did not match the current version"]`},
		{"PUT kv/data/a", `{"data":{"b":2},"options":{"cas":"1"}}`, 200, `"version":2`},
		{"GET kv/data/a?version=1", "", 200, `"data":{"data":` + value},
		{"GET kv/data/a?version=0", "", 200, `{"b":2}`},
		{"GET kv/data/a?version=3", "", 404, absent},
		{"GET other/data/a", "", 404, absent},
		{"PUT kv/data/dir/b+c=", `{"data":{}}`, 200, ""},
		{"PUT kv/data/dir/b+c=?wait=all", `{"data":{}}`, 200, "wait had no effect"},
		{"LIST kv/metadata", "", 200, `"keys":["a","dir/"]`},
		{"GET kv/metadata/dir?list=true", "", 200, `"keys":["b+c="]`},

		{"DELETE kv/data/a", "", 204, ""},
		{"GET kv/data/a", "", 404, `"data":{"data":null,`},
		{"GET kv/data/a", "", 404, `"deletion_time":"20`},
		{"PUT kv/undelete/a", `{"versions":["2"]}`, 204, ""},
		{"GET kv/data/a", "", 200, `{"b":2}`},
		{"PUT kv/delete/a", `{"versions":[1, 9]}`, 204, ""},
		{"PUT kv/destroy/a", `{"versions":"1"}`, 204, ""},
		{"PUT kv/undelete/a", `{"versions":1}`, 400, "destroyed"},
		{"GET kv/data/a?version=1", "", 404, `"destroyed":true`},
		{"PUT kv/metadata/a", `{"cas_required":"true","custom_metadata":{"k":"v"},"delete_version_after":"0s"}`, 204, ""},
		{"GET kv/metadata/a", "", 200, `"current_version":2,"custom_metadata":{"k":"v"}`},
		{"PUT kv/data/a", `{"data":{}}`, 400, `["check-and-set parameter required for this call"]`},
		{"DELETE kv/metadata/a", "", 204, ""},
		{"PUT kv/data/a", `{"data":{}}`, 200, `"version":1`},

		{"PUT kv/data/a", `{"b":1}`, 400, "no data provided"},
		{"PUT kv/data/a", `{"data":"text"}`, 400, "not an object"},
		{"PUT kv/data/a", `{"data":{"b":"` + strings.Repeat("x", 32<<10) + `"}}`, 400, "32768"},
		{"PUT kv/data/a", `{"data":{"b":` + strings.Repeat("[", 9998) + strings.Repeat("]", 9998) + `}}`, 400, ""},
		{"PUT kv/data/a", `{"data":{},"options":{"cas":"x"}}`, 400, "cas"},
		{"PUT kv/data/a/", `{"data":{}}`, 400, "MOUNT/PATH"},
		{"GET kv/data/a?version=x", "", 400, "version"},
		{"PUT kv/destroy/a", `{}`, 400, "versions"},
		{"PUT kv/metadata/a", `{"delete_version_after":"1h"}`, 400, "do not expire"},
		{"PUT kv/config", `{"max_versions":251}`, 400, "250"},
		{"PUT sys/data/a", `{"data":{}}`, 404, "not a KV mount"},
		{"GET kv/data/a", "", 200, `"version":1`},
	} {
		method, path, _ := strings.Cut(step.request, " ")
		if !strings.HasPrefix(path, "sys/") {
			c.withToken("").send(method, path, step.body).is(403, `"errors":["permission denied"]`)
		}
		c.send(method, path, step.body).is(step.status, step.has)
	}
}

// The status matters: 404 tells a database that its key does not exist, and 503 makes MariaDB discard the key that it
// has.
func TestKVWhenTheValueIsOutOfReach(t *testing.T) {
	c := newCaller(t).with("User-Agent", "curl")
	behind := c.at(servicetest.Options{})
	behind.node.Lag(true)
	c.direct(kms.OpCreateKey, &kms.CreateKeyRequest{AliasName: "alias/kv/db"})
	c.send("PUT", "db/data/1", `{"data":{"data":"00"}}`).is(200)
	behind.get("db/data/1").is(200)
	c.direct(kms.OpDisableKey, &kms.KeyRequest{KeyID: "alias/kv/db"})
	c.with("User-Agent", "").get("db/data/1").is(400, "is disabled")
	c.node.Catalog.Seal()
	c.get("db/data/1").is(503, "Vault is sealed")

	s := httptest.NewServer(c.door)
	defer s.Close()
	q, _ := http.NewRequest("GET", s.URL+"/v1/db/data/1", nil)
	q.Header = c.with("User-Agent", "").header
	if r, err := s.Client().Do(q); err == nil {
		r.Body.Close()
		t.Errorf("MariaDB is answered %s", r.Status)
	}
}

func TestASecretNestsAsDeepAsAtTheRESTDoor(t *testing.T) {
	c := newCaller(t)
	nested := func(levels int) string { return strings.Repeat(`{"a":`, levels) + "1" + strings.Repeat("}", levels) }
	c.send("PUT", "kv/data/a", `{"data":`+nested(64)+"}").is(200)
	c.get("kv/data/a").is(200, `"data":`+nested(64))
	c.send("PUT", "kv/data/a", `{"data":`+nested(65)+"}").is(400, "levels")
}

func TestANameInsideASecretIsNotAudited(t *testing.T) {
	c := newCaller(t)
	const twice = `{"hunter2":1,"hunter2":2}`
	for _, body := range []string{`{"data":` + twice + "}", `{"data":{"hunter2":{"a":1,"a":2}}}`, twice} {
		c.send("PUT", "kv/data/a", body).is(400, "twice")
	}
	if strings.Contains(string(c.node.Lines()), "hunter2") {
		t.Errorf("the trail has a name from inside the secret: %s", c.node.Lines())
	}
}

// The limit on the objects in a request's lists does not reach into a secret.
func TestASecretMayHaveALongListOfObjects(t *testing.T) {
	c := newCaller(t)
	data := `{"hosts":[` + strings.Repeat(`{"a":1},`, 2000) + `{}]}`
	c.send("PUT", "kv/data/a", `{"data":`+data+"}").is(200)
	c.get("kv/data/a").is(200, `"data":`+data)
}
