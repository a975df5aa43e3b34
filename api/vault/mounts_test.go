package vault

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// play sends the requests of a script. A line is "METHOD PATH [BODY] => STATUS [TEXT | TEXT...]".
func (c caller) play(script string) {
	c.t.Helper()
	for line := range strings.Lines(strings.TrimSpace(script)) {
		request, want, _ := strings.Cut(strings.TrimSpace(line), " => ")
		method, rest, _ := strings.Cut(request, " ")
		path, body, _ := strings.Cut(rest, " ")
		var status int
		fmt.Sscan(want, &status)
		c.send(method, path, body).is(status, strings.Split(strings.TrimSpace(want[3:]), " | ")...)
	}
}

// allowed returns a caller that may perform the actions, which are separated by commas, and nothing else.
func (c caller) allowed(name, actions string) caller {
	c.t.Helper()
	return c.as(c.user(name, "", `GenerateRandom","`+strings.ReplaceAll(actions, ",", `","`)))
}

func TestTransitMountsHaveTheirOwnKeys(t *testing.T) {
	c := newCaller(t)
	c.play(`
		PUT pay/encrypt/app {"plaintext":"YQ=="} => 404 no handler for route
		GET pay/keys => 404 no handler for route
		PUT sys/mounts/pay {"type":"transit"} => 204
		PUT sys/mounts/pay/ {"type":"transit"} => 400 "path is already in use at pay/"
		PUT sys/mounts/pay/inner {"type":"transit"} => 400 in use at pay/
		PUT sys/mounts/team.a/keys {"type":"transit"} => 204
		PUT sys/mounts/team.a {"type":"kv-v2"} => 400 in use at team.a/keys/
		PUT sys/mounts/transit/eu {"type":"transit"} => 204
		GET pay/keys => 405
		LIST pay/keys => 404 "errors":[]
		PUT pay/data/x {"data":{}} => 400 transit mount
		GET pay/config => 404`)
	mounts := []string{"transit", "pay", "team.a/keys", "transit/eu"}
	for i, mount := range mounts {
		ciphertext := c.send("PUT", mount+"/encrypt/my.app", `{"plaintext":"YQ=="}`).is(200).text("data.ciphertext")
		for _, other := range mounts[:i] {
			c.send("PUT", other+"/decrypt/my.app", `{"ciphertext":"`+ciphertext+`"}`).is(400, "authentication failed")
		}
		c.send("PUT", mount+"/decrypt/my.app", `{"ciphertext":"`+ciphertext+`"}`).is(200, "YQ==")
	}
	for _, mount := range mounts {
		c.send("LIST", mount+"/keys", "").is(200, `"keys":["my.app"]`)
	}
	c.direct(kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: "alias/transit:team.a/keys:my/app"})
	c.play(`
		PUT transit/encrypt/transit:pay:my.app {"plaintext":"YQ=="} => 400 a key name
		PUT pay/keys/data => 200
		PUT pay/keys/data/config {"deletion_allowed":true} => 200 "deletion_allowed":true
		LIST pay/keys?after=data => 200 "keys":["my.app"]
		DELETE pay/keys/data => 204
		DELETE sys/mounts/pay => 400 holds keys
		DELETE sys/mounts/transit => 400 holds keys
		PUT pay/keys/my.app/config {"deletion_allowed":true} => 200
		DELETE pay/keys/my.app => 204
		DELETE sys/mounts/pay => 204
		DELETE sys/mounts/pay => 204
		PUT pay/encrypt/my.app {"plaintext":"YQ=="} => 404 no handler for route`)
	_, err := c.node.Do(c.cluster.Root, kms.OpCreateKey, &kms.CreateKeyRequest{AliasName: "alias/transit:pay:x"})
	servicetest.Want(t, "an alias in a mount that is not enabled", err, kms.CodeInvalidAliasName)
	c.as(c.node.CreateAccount("111111111111")).play(`
		PUT team.a/keys/encrypt/my.app {"plaintext":"YQ=="} => 404 no handler for route
		GET sys/mounts/team.a/keys => 400 No secret engine mount at team.a/keys/`)
}

func TestKVMounts(t *testing.T) {
	c := newCaller(t)
	c.play(`
		GET sys/mounts => 200 "kv/": | "secret/": | "transit/":
		PUT team/kv/data/a {"data":{}} => 404 no handler for route
		PUT sys/mounts/team/kv {"type":"kv","options":{"version":"2"}} => 204
		PUT team/kv/data/data/config {"data":{"n":1}} => 200
		GET team/data/kv/data/config => 200 {"n":1}
		LIST team/kv/metadata/data => 200 "keys":["config"]
		GET sys/internal/ui/mounts/team/kv/a/b => 200 "path":"team/kv/"
		GET sys/internal/ui/mounts/team/a => 200 "path":"team/"
		GET sys/internal/ui/mounts/sys/a => 400 No secret engine mount
		DELETE sys/mounts/team/kv => 400 holds secrets
		PUT old/data/a {"data":{}} => 200
		PUT sys/mounts/old {"type":"transit"} => 400 in use at old/, by secrets
		DELETE sys/mounts/old => 400 holds secrets
		PUT sys/mounts/old/data {"type":"kv-v2"} => 400 conflicts with an API route
		PUT sys/mounts/transit/keys {"type":"transit"} => 400 conflicts with an API route
		PUT sys/mounts/identity/x {"type":"transit"} => 400 reserved
		PUT sys/mounts/kv {"type":"transit"} => 400 reserved
		PUT sys/mounts/a:b {"type":"transit"} => 400 only letters
		PUT sys/mounts/v1 {"type":"kv","options":{"version":"3"}} => 400 1 or 2
		PUT sys/mounts/pki {"type":"pki"} => 400 no other secrets engines
		PUT sys/mounts/secret {"type":"kv-v2"} => 204
		PUT sys/mounts/transit {"type":"transit"} => 204`)
	nobody := c.allowed("nobody", "kms:Encrypt")
	all := nobody.get("sys/mounts").is(200, `"old/":`, `"team/kv/":`)
	if strings.Contains(all.Body.String(), `"team/"`) {
		t.Errorf("a path that only leads to a mount is listed: %s", all.Body)
	}
	c.allowed("writer", "kms:*,kv:*").play(`
		PUT sys/mounts/mine {"type":"transit"} => 403 vault:CreateMount
		PUT sys/mounts/kv/tune {"description":"x"} => 403 vault:UpdateMount
		PUT kv/config {"cas_required":true} => 403 vault:UpdateMount
		PUT kv/config {"max_versions":0} => 204
		DELETE sys/mounts/secret => 403 vault:DeleteMount`)
	c.allowed("admin", "vault:*").play(`
		PUT kv/config {"cas_required":true} => 204
		PUT kv/config {"max_versions":1} => 403 kv:DestroySecretVersions`)

	var paths []string
	for q := (&kms.ListMountsRequest{Limit: 1}); len(paths) < 9; {
		page := c.direct(kms.OpListMounts, q).(*kms.ListMountsAnswer)
		if paths, q.Marker = append(paths, page.Mounts[0].Path), page.NextMarker; q.Marker == "" {
			break
		}
	}
	if fmt.Sprint(paths) != "[kv old secret team/kv transit]" {
		t.Errorf("the pages have %v", paths)
	}
}

// Terraform reads every setting back, and plans a change if one differs.
func TestAMountKeepsItsTuning(t *testing.T) {
	c := newCaller(t)
	c.send("POST", "sys/mounts/a/b", `{"type":"kv-v2","description":"d","local":true,"seal_wrap":false,
		"options":{"type":"kv-v2"},"config":{"options":null,"default_lease_ttl":"3600s","max_lease_ttl":"0s",
		"force_no_cache":false,"listing_visibility":"unauth","audit_non_hmac_request_keys":["x"]}}`).is(204)
	c.play(`
		GET sys/mounts/a/b => 200 "type":"kv" | "description":"d" | "local":true
		GET sys/mounts/a/b => 200 "options":{"type":"kv-v2","version":"2"}
		GET sys/mounts/a/b/tune => 200 "audit_non_hmac_request_keys":["x"],"default_lease_ttl":3600 | "unauth"
		POST sys/mounts/a/b/tune {"default_lease_ttl":"","max_lease_ttl":"2h","options":null} => 204
		GET sys/mounts/a/b => 200 "default_lease_ttl":3600 | "max_lease_ttl":7200 | "description":"d"
		POST sys/mounts/a/b/tune {"default_lease_ttl":"0s","audit_non_hmac_request_keys":[],"description":""} => 204
		GET sys/mounts/a/b => 200 "config":{"default_lease_ttl":0, | "description":""
		POST sys/mounts/a/b/tune {"options":{"version":"1"}} => 400 version 1
		POST sys/mounts/a/c/tune {} => 400 No secret engine mount
		DELETE sys/mounts/a/b => 204
		GET sys/mounts/a/b => 400 No secret engine mount at a/b/`)
}

func TestTheListOfMountsIsBounded(t *testing.T) {
	c := newCaller(t)
	for i := range 100 {
		c.direct(kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: fmt.Sprintf("a%0500d/x", i)})
	}
	nobody := c.allowed("nobody", "kms:Encrypt")
	if n := nobody.get("sys/mounts").is(200, "incomplete", `"secret/"`).Body.Len(); n > 256<<10 {
		t.Errorf("a caller without rights gets %d bytes", n)
	}
	c.get("sys/mounts").is(200, `099/":`, `"warnings":null`)
}

func TestVersionsThatAMountKeeps(t *testing.T) {
	c := newCaller(t)
	c.play(`
		PUT db/data/a {"data":{}} => 200
		PUT sys/mounts/db {"type":"kv-v2"} => 204
		PUT sys/mounts/jobs {"type":"kv-v2"} => 204`)
	for _, mount := range []string{"kv", "db", "jobs"} {
		q := &kms.ImportSecretRequest{Name: mount + "/full"}
		for n := 1; n <= 250; n++ {
			q.Versions = append(q.Versions,
				kms.ImportedSecretVersion{Version: n, Value: []byte("{}"), CreatedAt: kms.Time(1)})
		}
		c.direct(kms.OpImportSecret, q)
	}
	c.play(`
		PUT kv/data/full {"data":{}} => 400 max_versions on the secret or its mount
		PUT db/data/full {"data":{}} => 400 250 versions
		PUT jobs/data/full {"data":{}} => 200 "version":251
		PUT jobs/data/full {"data":{}} => 200 "version":252
		GET jobs/data/full?version=2 => 404
		GET jobs/data/full?version=3 => 200`)
	c.warns("PUT", "kv/config", `{"max_versions":"2"}`, "destroy 249")
	c.play(`
		PUT kv/config {"max_versions":"2"} => 204
		GET kv/config => 200 "max_versions":2
		GET kv/data/full?version=1 => 200
		PUT kv/metadata/full {"max_versions":3} => 204
		PUT kv/data/full {"data":{}} => 200
		GET kv/data/full?version=248 => 404
		GET kv/data/full?version=249 => 200`)
	c.allowed("updater", "kv:UpdateSecret").play(`PUT kv/metadata/full {"max_versions":0} => 403 DestroySecretVersions`)
	c.play(`
		PUT kv/config {"cas_required":true} => 204
		PUT kv/data/new {"data":{}} => 400 ["check-and-set parameter required for this call"]
		PATCH kv/data/full {"data":{}} => 400 ["check-and-set parameter required for this call"]
		PUT kv/data/new {"data":{},"options":{"cas":0}} => 200
		PUT sys/mounts/kv {"type":"kv-v2"} => 204
		GET kv/config => 200 "cas_required":true | "max_versions":2`)
}

func TestPatchAndSubkeys(t *testing.T) {
	c := newCaller(t)
	c.play(`
		PATCH kv/data/a {"data":{"x":1}} => 404 "errors":[]
		PATCH kv/metadata/a {} => 404
		PUT kv/data/a {"data":{"x":1, "n":1.10e400, "o":{"p":{"q":2},"e":{ }}}} => 200
		PATCH kv/data/a {"data":{"x":null,"o":{"r":[null]}}} => 200 "version":2
		GET kv/data/a => 200 "data":{"n":1.10e400,"o":{"p":{"q":2},"e":{},"r":[null]}}
		GET kv/subkeys/a => 200 "subkeys":{"n":null,"o":{"p":{"q":null},"e":null,"r":null}}
		GET kv/subkeys/a?depth=2 => 200 "o":{"p":null,
		GET kv/subkeys/a?depth=1&version=1 => 200 "subkeys":{"x":null,"n":null,"o":null}
		PATCH kv/data/a {"data":{},"options":{"cas":1}} => 400 did not match the current version
		PATCH kv/data/a {} => 400 no data provided
		PATCH kv/data/a {"data":{"big":"` + strings.Repeat("x", 32<<10-12) + `"}} => 400 32768
		PUT kv/metadata/a {"custom_metadata":{"a":"1","b":2},"max_versions":5} => 204
		PATCH kv/metadata/a {"custom_metadata":{"a":null,"c":"3"}} => 204
		GET kv/metadata/a => 200 "custom_metadata":{"b":"2","c":"3"} | "max_versions":5
		DELETE kv/data/a => 204
		PATCH kv/data/a {"data":{"x":1}} => 404 "version":2
		GET kv/subkeys/a => 404 "subkeys":null`)

	behind := c.at(servicetest.Options{})
	c.play(`PUT kv/data/b {"data":{}} => 200`)
	behind.get("kv/data/b").is(200)
	behind.node.Lag(true)
	c.play(`PATCH kv/data/b {"data":{"first":1}} => 200`)
	behind.play(`PATCH kv/data/b {"data":{"second":2}} => 200 "version":3`)
	c.play(`GET kv/data/b => 200 {"first":1,"second":2}`)
}

func TestDoubledSlashes(t *testing.T) {
	newCaller(t).play(`
		PUT /kv//data/shop///db {"data":{"a":1}} => 200
		GET kv/data/shop/db => 200 {"a":1}
		LIST kv/metadata//shop// => 200 "keys":["db"]`)
	if path, ok := apiPath("//v1/sys/health"); !ok || path != "sys/health" {
		t.Errorf("%q, %t", path, ok)
	}
}

func TestLeaderAndTools(t *testing.T) {
	c := newCaller(t)
	*c.health = wire.HealthAnswer{Initialized: true, Sealed: true}
	c.withToken("").play(`GET sys/leader => 503 Vault is sealed`)
	c.health.Sealed = false
	c.withToken("").play(`
		GET sys/leader => 200 "is_self":true
		PUT sys/tools/hash {"input":""} => 403`)
	c.play(`
		PUT sys/tools/random/4 {"format":"hex"} => 200 random_bytes
		PUT transit/hash {"input":"YWJj"} => 200 "sum":"ba7816bf8f01cfea414140de5dae2223b00361a396177a9c
		PUT sys/tools/hash/sha3-224 {"input":"YWJj","algorithm":"sha2-256"} => 200 "sum":"e642824c3f8cf24ad092
		PUT sys/tools/hash {"input":"YWJj","format":"base64"} => 200 "sum":"ungWv48Bz+pBQUDeXa4iI7ADYaOWF3qctBD/
		PUT transit/hash/md5 {"input":""} => 400 unsupported algorithm
		PUT transit/hash {} => 400 input missing`)
}

func TestANestedMountTakesNoSecretsFromAnother(t *testing.T) {
	newCaller(t).play(`
		PUT secret/data/app/db {"data":{}} => 200
		PUT sys/mounts/secret/app {"type":"kv-v2"} => 400 already in use
		PUT sys/mounts/secret/empty {"type":"kv-v2"} => 204`)
}

func TestALaggingNodeGoesByTheClustersMounts(t *testing.T) {
	for name, row := range map[string]struct{ seen, missed, then string }{
		"versions that a first tuning keeps": {
			seen: `PUT kv/metadata/a {"max_versions":1} => 204
				PUT kv/data/a {"data":{"n":1}} => 200`,
			missed: `PUT kv/config {"max_versions":5} => 204`,
			then: `PUT kv/data/a {"data":{"n":2}} => 200
				GET kv/data/a?version=1 => 200 {"n":1}`,
		},
		"a new inner mount": {
			seen: `PUT team/data/a {"data":{}} => 200`,
			missed: `PUT sys/mounts/team/kv {"type":"kv-v2"} => 204
				PUT team/kv/config {"cas_required":true} => 204`,
			then: `PUT team/data/kv/deep/a {"data":{}} => 400 check-and-set`,
		},
		"enabling over secrets": {
			missed: `PUT old/data/a {"data":{}} => 200`,
			then:   `PUT sys/mounts/old {"type":"transit"} => 400 by secrets`,
		},
		"disabling a new mount": {
			missed: `PUT sys/mounts/team/keys {"type":"transit"} => 204`,
			then: `DELETE sys/mounts/team/keys => 204
				GET sys/mounts/team/keys => 400 No secret engine mount`,
		},
		"disabling over keys": {
			seen:   `PUT sys/mounts/pay {"type":"transit"} => 204`,
			missed: `PUT pay/keys/a => 200`,
			then:   `DELETE sys/mounts/pay => 400 holds keys`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCaller(t)
			c.play(row.seen)
			lagging := c.at(servicetest.Options{})
			lagging.node.Lag(true)
			c.play(row.missed)
			lagging.play(row.then)
		})
	}
}

func TestALaggingNodeMakesKeysOnlyInEnabledMounts(t *testing.T) {
	c := newCaller(t)
	c.play(`PUT sys/mounts/pay {"type":"transit"} => 204`)
	lagging := c.cluster.Node(servicetest.Options{})
	lagging.Lag(true)
	c.play(`DELETE sys/mounts/pay => 204`)
	_, err := lagging.Do(c.cluster.Root, kms.OpCreateKey, &kms.CreateKeyRequest{AliasName: "alias/transit:pay:a"})
	servicetest.Want(t, "disabled", err, kms.CodeInvalidAliasName)
	c.play(`PUT sys/mounts/pay {"type":"transit"} => 204`)
	_, err = lagging.Do(c.cluster.Root, kms.OpCreateKey, &kms.CreateKeyRequest{AliasName: "alias/transit:pay:a"})
	servicetest.Want(t, "enabled again", err, "")
}

func TestEnablingANestedKVMountWarnsOfTheOuterPath(t *testing.T) {
	l := newLogins(t)
	for _, c := range []struct{ path, kind, want string }{
		{"prod/mysql", "kv-v2", "prod/data/mysql/NAME"}, {"prod/a/b", "kv-v1", "prod/data/a/b/NAME"},
		{"prod/transit", "transit", ""}, {"jobs", "kv-v2", ""},
	} {
		got := l.send("PUT", "sys/mounts/"+c.path, `{"type":"`+c.kind+`"}`).is(204).Header().Get(headerWarning)
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: got the warning %q, want %q", c.path, got, c.want)
		}
	}
}
