package vault

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

type countingService struct {
	Service
	calls int
}

func (s *countingService) Do(ctx context.Context, c *gate.Call) (*gate.Result, error) {
	s.calls++
	return s.Service.Do(ctx, c)
}

func TestVersion1RequestPassesTheGateOnce(t *testing.T) {
	c := newCaller(t)
	s := &countingService{Service: c.node.Service}
	c.door = New(Config{Service: s, Node: c, Door: door.New(door.Config{})}).Handler()
	denied := c.allowed("denied", "kms:Encrypt")
	for _, mount := range []string{"old", "team/old"} {
		c.send("PUT", "sys/mounts/"+mount, `{"type":"kv"}`).is(204)
		c.send("PUT", mount+"/first", anyWrite).is(204) // This also creates the default key.
		paths := []string{"/a", "/keys/config"}
		for _, e := range engines {
			for _, rt := range e.routes {
				path := strings.TrimSuffix(samplePath(rt), "/")
				paths = append(paths, path[strings.Index(path, "/"):])
			}
		}
		for _, path := range paths {
			for _, tt := range []struct {
				who          caller
				method, body string
				status       int
				event        string
			}{
				{c, "PUT", anyWrite, 204, "PutSecret"},
				{c, "PUT", `{"batch_input":[{"plaintext":""}],"max_versions":"x"}`, 204, "PutSecret"},
				{c, "PUT", "{}", 400, "PutSecret"},
				{denied, "PUT", anyWrite, 403, "PutSecret"},
				{c, "GET", "", 200, "GetSecret"},
				{c, "PATCH", anyWrite, 405, "GetCallerIdentity"},
				{c, "DELETE", "", 204, "DeleteSecretVersions"},
				{c, "LIST", "", 404, "ListSecrets"},
			} {
				s.calls = 0
				before := c.node.RecordCount()
				var line string
				c.node.SetFaults(servicetest.Faults{Audit: func(b []byte) error {
					line = string(b)
					return nil
				}})
				r := tt.who.send(tt.method, mount+path, tt.body).is(tt.status)
				n := c.node.RecordCount() - before
				if s.calls != 1 || n != 1 || !strings.Contains(line, `"eventName":"`+tt.event+`"`) ||
					strings.Contains(line, "batch_input") { // The names in a value are secret too.
					t.Fatalf("%s: %d calls and %d records, the last being %s", r.what, s.calls, n, line)
				}
			}
		}
	}
}

// The call begins on the route config, which accepts a stale read. A listing does not.
func TestVersion1ListingIsNeverStale(t *testing.T) {
	c := newCaller(t)
	c.play(`
		PUT sys/mounts/old {"type":"kv"} => 204
		PUT old/config/a {"n":1} => 204`)
	lagging := c.at(servicetest.Options{})
	lagging.node.Lag(true)
	c.play(`PUT old/config/b {"n":2} => 204`)
	lagging.play(`LIST old/config => 200 ["a","b"]`)
}

func TestWriteIsResolvedAgainIfItsMountChanges(t *testing.T) {
	c := newCaller(t)
	other := c.at(servicetest.Options{})
	switchBeforeCommit := func(version int) {
		change := sync.OnceFunc(func() {
			other.direct(kms.OpUpdateMount, &kms.UpdateMountRequest{Path: "app", KVVersion: &version})
		})
		c.node.SetFaults(servicetest.Faults{BeforePropose: func(*fsm.Txn) { change() }})
	}
	c.play(`
		PUT sys/mounts/app {"type":"kv-v2"} => 204
		PUT app/data/a {"data":{"n":1}} => 200`)
	switchBeforeCommit(1)
	c.play(`
		DELETE app/metadata/a => 204
		GET app/a => 200 {"n":1}`)
	switchBeforeCommit(2)
	c.play(`
		DELETE app/a => 404 unsupported path
		GET app/data/a => 200 {"n":1}`)
}

func TestVersion1RequestTakesOneUse(t *testing.T) {
	l := newLogins(t).appRole(kms.UpdateRoleRequest{TokenTTL: new(600), TokenUses: new(2)})
	l.play(`PUT sys/mounts/old {"type":"kv"} => 204`)
	l.holding(l.logInWith(l.secretID(""))).play(`
		GET none/a => 404 unsupported path
		GET old/a => 403 kv:GetSecret
		GET old/config => 403 kv:GetSecret
		GET old/config => 403 ["permission denied","invalid token"]`)
}
