package vault

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

const enableVersioning = `PUT sys/mounts/old/tune {"options":{"version":"2"}} => 204`

// withUndoValues writes a version 1 mount whose entry a was overwritten and then deleted.
func withUndoValues(t *testing.T, mount string) caller {
	c := newCaller(t)
	c.play(fmt.Sprintf(`
		PUT sys/mounts/%[1]s {"type":"kv"} => 204
		PUT %[1]s/a {"n":1} => 204
		PUT %[1]s/a {"n":2} => 204
		DELETE %[1]s/a => 204`, mount))
	return c
}

// wantUndoOnly checks that an administrator gets versions 1 and 2 of a secret, and a new reader does not.
func wantUndoOnly(t *testing.T, c caller, reader, name string) {
	t.Helper()
	user := c.user(reader, "", `GenerateRandom","kv:GetSecret`)
	for n := 1; n <= 2; n++ {
		q := &kms.GetSecretRequest{Name: name, Version: n}
		_, err := c.node.Do(user, kms.OpGetSecret, q)
		if code := kms.CodeOf(err); code != kms.CodeNotFound && code != kms.CodeAccessDenied {
			t.Errorf("%s reads version %d: %v", reader, n, err)
		}
		a, err := c.node.Do(c.cluster.Root, kms.OpGetSecret, q)
		if err != nil || string(a.(*kms.GetSecretAnswer).Value) != fmt.Sprintf(`{"n":%d}`, n) {
			t.Errorf("version %d is not recoverable: %v", n, err)
		}
	}
}

func TestUndoValuesAfterEnablingVersioning(t *testing.T) {
	c := withUndoValues(t, "old")
	c.play(`
		PUT old/b {"n":1} => 204
		PUT old/b {"n":2} => 204
		` + enableVersioning + `
		LIST old/metadata => 200 "keys":["b"]
		GET old/data/b?version=1 => 404
		GET old/subkeys/b?version=1 => 404
		PUT old/data/b {"data":{},"options":{"cas":0}} => 400
		PUT old/data/b {"data":{}} => 200
		GET old/data/b?version=2 => 200 {"n":2}
		PUT old/data/a {"data":{},"options":{"cas":0}} => 200`)
	wantUndoOnly(t, c, "reader", "old/a")
}

func TestUndoValuesWithoutMarks(t *testing.T) {
	c := withUndoValues(t, "old")
	c.play(enableVersioning)
	c.storeAsRelease4("old/a")
	c.play(`
		GET old/data/a?version=1 => 404
		PUT old/undelete/a {"versions":[1]} => 204
		GET old/data/a?version=1 => 200 {"n":1}`)
}

func TestUndoValuesOutliveTheirMount(t *testing.T) {
	for _, mount := range []string{"old", "team/old"} {
		c := withUndoValues(t, mount)
		for _, kind := range []string{"kv-v2", "transit", "kv"} {
			c.send("DELETE", "sys/mounts/"+mount, "").is(204)
			wantUndoOnly(t, c, "before-"+kind, mount+"/a")
			c.send("PUT", "sys/mounts/"+mount, `{"type":"`+kind+`"}`).is(204)
			wantUndoOnly(t, c, "in-"+kind, mount+"/a")
		}
		c.direct(kms.OpUndeleteSecretVersions, &kms.SecretVersionsRequest{Name: mount + "/a"})
		c.play(fmt.Sprintf(`
			GET %[1]s/a => 200 {"n":2}
			DELETE sys/mounts/%[1]s => 400 holds secrets`, mount))
	}
}

func TestUndoValuesOfALargeMount(t *testing.T) {
	c := withUndoValues(t, "old")
	const entries = fsm.MaxWrites + 10
	for n := range 2 * entries {
		c.send("PUT", fmt.Sprint("old/", n/2), `{"n":1}`).is(204)
	}
	c.play(enableVersioning)
	for n := range entries {
		c.send("GET", fmt.Sprintf("old/data/%d?version=1", n), "").is(404)
	}
}

func TestUndoValueOfAConcurrentWrite(t *testing.T) {
	c := withUndoValues(t, "old")
	c.play(`PUT old/b {"n":1} => 204`)
	other := c.at(servicetest.Options{})
	overwrite := sync.OnceFunc(func() { other.play(`PUT old/b {"n":2} => 204`) })
	c.node.SetFaults(servicetest.Faults{BeforePropose: func(*fsm.Txn) { overwrite() }})
	c.play(enableVersioning + "\nGET old/data/b?version=1 => 404")
}

func TestUndoValuesExcludeTheHistoryOfVersion2(t *testing.T) {
	c := newCaller(t)
	c.play(`
		PUT sys/mounts/old {"type":"kv-v2"} => 204
		PUT old/data/a {"data":{"n":1}} => 200
		PUT old/data/a {"data":{"n":2}} => 200`)
	c.cluster.Advance(time.Second)
	c.direct(kms.OpUpdateMount, &kms.UpdateMountRequest{Path: "old", KVVersion: new(1)})
	c.play(`
		PUT old/a {"n":3} => 204
		` + enableVersioning + `
		GET old/data/a?version=1 => 200
		GET old/data/a?version=2 => 404`)
}

func TestADisabledMountGetsBackItsUndeletedEntries(t *testing.T) {
	c := withUndoValues(t, "team/kv")
	c.play(`
		DELETE sys/mounts/team/kv => 204
		PUT team/undelete/kv/a {"versions":[2]} => 204
		PUT team/data/other/a {"data":{}} => 200
		DELETE team/data/other/a => 204
		PUT sys/mounts/team/other {"type":"kv-v2"} => 400 by secrets
		PUT team/data/kv/b {"data":{}} => 200
		PUT sys/mounts/team/kv {"type":"kv-v2"} => 400 written after the mount was disabled
		DELETE team/data/kv/b => 204
		PUT team/config {"max_versions":99} => 204
		PUT sys/mounts/team/kv {"type":"transit"} => 400 by secrets
		PUT sys/mounts/team/kv {"type":"kv"} => 400 mount tune team/kv --kv-version 1
		PUT sys/mounts/team/kv {"type":"kv-v2"} => 204
		GET team/kv/config => 200 "max_versions":99
		GET team/kv/data/a?version=1 => 404
		PUT team/kv/undelete/b {"versions":[1]} => 204`)
	c.direct(kms.OpUpdateMount, &kms.UpdateMountRequest{Path: "team/kv", KVVersion: new(1)})
	c.play(`GET team/kv/a => 200 {"n":2}`)
}
