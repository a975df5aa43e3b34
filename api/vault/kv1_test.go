package vault

import (
	"fmt"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestEveryPathOfVersion1IsAnEntry(t *testing.T) {
	c := newCaller(t)
	for _, mount := range []string{"old", "team/old"} {
		c.send("PUT", "sys/mounts/"+mount, `{"type":"kv"}`).is(204)
		c.send("PUT", mount+"/first", `{"a":1}`).is(204) // This also creates the default key.
		for _, path := range []string{"a", "config", "data/a", "metadata/a", "a/config", "keys/a", "encrypt/a",
			"destroy/a", "keys/a/config", "random", "hash"} {
			before := c.node.RecordCount()
			c.play(fmt.Sprintf(`
				GET %[1]s/%[2]s => 404 "errors":[]
				PUT %[1]s/%[2]s {"ttl":"1m"} => 204
				GET %[1]s/%[2]s => 200 "data":{"ttl":"1m"} | "lease_duration":60
				PATCH %[1]s/%[2]s {"a":1} => 405
				DELETE %[1]s/%[2]s => 204
				GET %[1]s/%[2]s => 404 "errors":[]
				LIST %[1]s => 200 "keys":["first"]`, mount, path))
			if n := c.node.RecordCount() - before; n != 7 {
				t.Errorf("%s/%s: 7 requests left %d audit records", mount, path, n)
			}
		}
	}
	c.as(c.node.CreateAccount("111111111111")).play(`
		PUT old/a {"a":1} => 404 unsupported path
		DELETE old/a => 404 unsupported path
		PUT old/data/a {"data":{}} => 200`)
}

func TestVersion1KeepsEarlierValuesFromItsReaders(t *testing.T) {
	c := newCaller(t)
	c.play(`PUT sys/mounts/old {"type":"kv"} => 204`)
	for n := range 11 {
		c.send("PUT", "old/a", fmt.Sprintf(`{"n":%d}`, n)).is(204)
	}
	earlier := &kms.GetSecretRequest{Name: "old/a", Version: 2}
	c.direct(kms.OpGetSecret, earlier)
	reader := c.user("reader", "", `GenerateRandom","kv:GetSecret`)
	c.as(reader).play(`
		GET old/a?version=2 => 200 {"n":10}
		PUT sys/capabilities-self {"path":"old/config"} => 200 "capabilities":["read"]`)
	_, err := c.node.Do(reader, kms.OpGetSecret, earlier)
	servicetest.Want(t, "an overwritten value", err, kms.CodeAccessDenied)
	c.play(`
		PUT sys/mounts/old/tune {"options":{"version":"2"}} => 204
		GET old/data/a?version=1 => 404 "destroyed":true
		PUT sys/mounts/old/tune {"options":{"version":"1"}} => 400 --kv-version 1`)
}

func TestOnlyAnExplicitStepChangesTheVersionOfSecrets(t *testing.T) {
	c := newCaller(t)
	c.play(`
		PUT used/data/a {"data":{"n":1}} => 200
		PUT sys/mounts/used {"type":"kv"} => 400 served as KV version 2`)
	tune := &kms.UpdateMountRequest{Path: "used", KVVersion: new(1)}
	_, err := c.node.Do(c.cluster.Root, kms.OpUpdateMount, tune)
	servicetest.Want(t, "a mount that is not enabled", err, kms.CodeInvalidState)
	c.direct(kms.OpCreateMount, &kms.CreateMountRequest{Path: "used", Type: kms.MountKV})
	lagging := c.at(servicetest.Options{})
	lagging.node.Lag(true)
	c.direct(kms.OpUpdateMount, tune)
	lagging.play(`
		DELETE used/metadata/a => 204
		GET used/a => 200 "data":{"n":1}`)
	_, err = c.node.Do(c.cluster.Root, kms.OpUpdateMount, &kms.UpdateMountRequest{Path: "used", CASRequired: new(true)})
	servicetest.Want(t, "check-and-set", err, kms.CodeValidation)
}

func TestRequiredMounts(t *testing.T) {
	c := newCaller(t)
	c.play(`PUT used/data/a {"data":{}} => 200`)
	c.direct(kms.OpPutSetting, &kms.PutSettingRequest{Name: kms.SettingRequireMounts, Value: "true"})
	c.play(`
		PUT used/data/b {"data":{}} => 200
		PUT typo/data/a {"data":{}} => 404 no handler for route
		PUT typo/metadata/a {} => 404 no handler for route
		GET sys/mounts/typo => 400 No secret engine mount at typo/
		GET sys/mounts/secret/tune => 400 No secret engine mount at secret/
		GET sys/internal/ui/mounts/typo/a => 200
		GET sys/mounts/used => 200
		GET sys/mounts/transit => 200
		PUT sys/mounts/typo {"type":"kv-v2"} => 204
		GET sys/mounts/typo => 200
		DELETE sys/mounts/typo => 204
		GET sys/mounts/typo => 400 No secret engine mount at typo/
		PUT sys/mounts/typo {"type":"kv-v2"} => 204
		PUT typo/data/a {"data":{}} => 200`)
}
