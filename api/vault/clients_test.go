package vault

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestNegativeVersionIsTheLatest(t *testing.T) {
	newCaller(t).play(`
		PUT kv/data/a {"data":{"old":"1"}} => 200
		PUT kv/data/a {"data":{"new":"2"}} => 200
		GET kv/data/a?version=-1 => 200 "new":"2"
		GET kv/subkeys/a?version=-2 => 200 "new":null
		GET kv/data/a?version=1 => 200 "old":"1"
		GET kv/data/a?version=-x => 400 whole number
		PUT kv/destroy/a {"versions":[-1]} => 204
		GET kv/data/a => 200 "new":"2"`)
}

func TestEmptyListIsAnEmptyMap(t *testing.T) {
	c := newCaller(t)
	c.play(`
		POST transit/keys/k [] => 200
		GET transit/keys/k [ ] => 200
		LIST transit/keys [] => 200 "k"
		POST transit/keys/k/rotate [1] => 400
		POST transit/keys/k/rotate [} => 400
		PUT sys/mounts/app {"type":"kv-v2","config":[],"options":[]} => 204
		PUT sys/mounts/app/tune {"options":[]} => 204
		PUT app/data/a {"data":{"k":"v"},"options":[]} => 200
		PUT app/data/a {"data":{"k":"v"},"options":[0]} => 400
		PUT app/metadata/a {"custom_metadata":["x"]} => 400`)
}

func TestEmptyListRemovesNothing(t *testing.T) {
	c := newCaller(t)
	c.play(`
		PUT sys/mounts/old {"type":"kv"} => 204
		PUT old/a {"k":"v"} => 204
		PUT old/a [] => 400 missing data fields
		GET old/a => 200 "k":"v"
		PUT kv/data/a {"data":{"k":"v"}} => 200
		PUT kv/data/a {"data":[]} => 400
		PATCH kv/data/a {"data":[]} => 400
		PUT kv/data/a [] => 400
		PUT kv/delete/a [] => 400
		PUT kv/destroy/a {"versions":[]} => 400
		PUT kv/metadata/a {"cas_required":true,"custom_metadata":{"owner":"ann"}} => 204
		PUT kv/data/a {"data":{},"options":[]} => 400 check-and-set
		PUT kv/metadata/a [] => 204
		PATCH kv/metadata/a {"custom_metadata":[]} => 204`)
	r := c.send("PUT", "kv/metadata/a", `{"max_versions":7,"custom_metadata":[]}`).is(204)
	if got := r.Header().Get(headerWarning); !strings.Contains(got, "left unchanged") {
		t.Errorf("the warning is %q, want one about custom_metadata", got)
	}
	c.play(`
		GET kv/data/a => 200 "k":"v"
		GET kv/metadata/a => 200 "owner":"ann" | "cas_required":true | "max_versions":7`)
}

func TestZeroDurations(t *testing.T) {
	c := newCaller(t)
	c.play(`PUT transit/keys/k => 200`)
	for _, zero := range []string{"0", "0s", "0h", "0d", "0h0m0s", "0.0s"} {
		c.play(fmt.Sprintf(`
			PUT kv/config {"delete_version_after":%[1]q} => 204
			PUT kv/metadata/a {"delete_version_after":%[1]q} => 204
			PUT transit/keys/k/config {"auto_rotate_period":%[1]q} => 200
			PUT auth/token/create {"period":%[1]q,"ttl":%[1]q} => 200`, zero))
		c.with("X-Vault-Wrap-TTL", zero).transit("random", "").is(200)
	}
	for _, other := range []string{"0h1s", "0.5s", "-1s", "0x"} {
		c.play(fmt.Sprintf(`
			PUT kv/config {"delete_version_after":%[1]q} => 400 not supported
			PUT auth/token/create {"period":%[1]q} => 400 not supported`, other))
		c.with("X-Vault-Wrap-TTL", other).transit("random", "").is(400, "wrapping")
	}
	c.play(`PUT auth/token/create {"policies":"0h"} => 400`)
}

func TestHealthAndMountsHaveTheFieldsOfVaultrs(t *testing.T) {
	c := newCaller(t)
	*c.health = wire.HealthAnswer{Initialized: true, CanServeCrypto: true}
	const uuid = `"uuid":"f1945c5a-df44-8448-ae0a-67cd796f2c01"`
	c.play(`
		GET sys/health => 200 "replication_dr_mode":"disabled" | "replication_performance_mode":"disabled"
		GET sys/health => 200 "enterprise":false | "echo_duration_ms":0 | "clock_skew_ms":0
		GET sys/mounts/kv => 200 ` + uuid + `
		PUT sys/mounts/kv {"type":"kv-v2","description":"enabled"} => 204
		GET sys/mounts => 200 ` + uuid)
	if other := c.get("sys/mounts/secret").text("data.uuid"); strings.Contains(uuid, other) {
		t.Errorf("two mounts have the uuid %s", other)
	}
}

func TestUnsupportedListingsAreNotEmptyFolders(t *testing.T) {
	newCaller(t).play(`
		PUT sys/mounts/old {"type":"kv"} => 204
		PUT sys/mounts/team/kv {"type":"kv-v2"} => 204
		PUT kv/data/app/a {"data":{}} => 200
		GET kv/metadata/app?scan=true => 400 scan is not supported
		GET kv/metadata/app?list=true&scan=1 => 400 scan is not supported
		SCAN kv/metadata/app/ => 400 scan is not supported
		GET old/?scan=true => 400 scan is not supported
		GET transit/keys?scan=true => 400 scan is not supported
		GET kv/metadata/app?list=true&scan=false => 200 "keys":["a"]
		GET kv/detailed-metadata?list=true => 400 detailed-metadata is not supported
		LIST kv/detailed-metadata/app/ => 400 detailed-metadata is not supported
		LIST kv/detailed-metadata/app/metadata/ => 400 detailed-metadata is not supported
		LIST team/kv/detailed-metadata/ => 400 detailed-metadata is not supported
		LIST kv/metadata/detailed-metadata/ => 404 "errors":[]
		PUT old/detailed-metadata/a {"k":"v"} => 204
		LIST old/detailed-metadata/ => 200 "keys":["a"]
		PUT sys/mounts/team/detailed-metadata {"type":"kv-v2"} => 204
		PUT team/detailed-metadata/data/a {"data":{}} => 200
		LIST team/detailed-metadata/metadata/ => 200 "keys":["a"]`)
}

func TestConfigOfAMountsParent(t *testing.T) {
	c := newCaller(t).at(servicetest.TwoRegions)
	c.play(`
		GET prod/config => 200
		PUT sys/mounts/prod/mysql {"type":"kv-v2"} => 204
		PUT prod/data/mysql/key {"data":{"k":"v"}} => 200
		GET prod/config => 404
		GET prod/mysql/config => 200
		GET prod/mysql/data/key => 200 "k":"v"
		GET pro/config => 200
		PUT prod/config {"max_versions":5} => 204
		GET prod/config => 200 "max_versions":5
		PUT sys/mounts/test/mysql {"type":"kv-v2"} => 204
		GET test/config => 404`)
	c.with(wire.HeaderRegion, servicetest.SecondRegion).play(`PUT test/data/own {"data":{}} => 200`)
	c.play(`GET test/config => 200`)
}

func TestThereAreNoLeases(t *testing.T) {
	c := newCaller(t).allowed("boundary", "kv:GetSecret")
	c.play(`
		PUT sys/capabilities-self {"paths":"sys/leases/renew,sys/leases/revoke"} => 200 w":["update"] | e":["update"]
		PUT sys/leases/renew {"lease_id":"db/creds/a/1","increment":60} => 400 lease not found
		PUT sys/leases/renew/db/creds/a/1 => 400 lease not found
		PUT sys/leases/revoke {"lease_id":"db/creds/a/1","sync":true} => 204
		PUT sys/leases/revoke/db/creds/a/1 => 204
		PUT sys/leases/revoke => 400 lease_id
		PUT sys/leases/revoke-prefix/auth => 404`)
	c.withToken("unknown").play(`
		PUT sys/leases/renew/a => 403
		PUT sys/leases/revoke/a => 403`)
}
