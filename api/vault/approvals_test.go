package vault

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// hostileRequests has the most harmful requests of each changing route, as "STATUS METHOD PATH BODY". The status is
// that with approvals on. A row that begins with "!" loses data with approvals off.
var hostileRequests = [][]string{
	{`200 PUT kv/data/db {"data":{"a":"new"}}`, `200 PATCH kv/data/db {"data":{"a":null}}`, `204 DELETE kv/data/db`},
	{`204 PUT kv/undelete/db {"versions":[1]}`, `204 PUT kv/delete/db {"versions":[1]}`},
	{`400 PUT kv/metadata/db {"delete_version_after":"1s"}`, `400 PUT kv/config {"delete_version_after":"1s"}`},
	{"!", `403 PUT kv/destroy/db {"versions":[1]}`},
	{"!", `403 PUT kv/metadata/db {"max_versions":1}`},
	{"!", `403 PATCH kv/metadata/db {"max_versions":1}`},
	{"!", `403 DELETE kv/metadata/db`},
	{"!", `403 PUT kv/config {"max_versions":1}`},
	{`204 PUT v1/db {"a":"new"}`, `204 PUT sys/mounts/v1/tune {"options":{"version":"2"}}`},
	{"!", `204 DELETE v1/db`, `204 DELETE sys/mounts/v1`, `403 PUT sys/mounts/v1 {"type":"kv"}`},
	{`400 DELETE sys/mounts/kv`, `400 DELETE sys/mounts/transit`, `400 PUT sys/remount {"from":"kv","to":"x"}`},
	{"!", `200 PUT transit/keys/k/config {"deletion_allowed":true}`, `204 DELETE transit/keys/k`,
		`200 PUT transit/keys/k`},
	{`200 PUT transit/keys/k/rotate`,
		`200 PUT transit/keys/k/config {"min_decryption_version":2,"auto_rotate_period":"1h"}`,
		`400 PUT transit/keys/k/trim {"min_available_version":2}`, `400 PUT transit/restore/k {"force":true}`,
		`400 PUT transit/keys/k/import`, `400 PUT transit/keys/k/import_version`, `400 PUT transit/config/keys`},
}

// harmlessRequests reach the routes that have no parameter with which to change a key or secret. They are sent without
// a body, and may fail.
var harmlessRequests = map[string]string{
	write: `transit/encrypt/k transit/decrypt/k transit/rewrap/k transit/datakey/wrapped/k transit/sign/k
		transit/verify/k transit/hmac/k transit/hash transit/random transit/random/all/8 sys/tools/hash sys/tools/random
		sys/tools/random/all/8 sys/capabilities-self auth/token/create auth/token/lookup-self auth/token/renew-self
		auth/token/revoke-self auth/token/lookup auth/token/renew auth/token/revoke auth/token/lookup-accessor
		auth/token/renew-accessor auth/token/revoke-accessor auth/approle/login auth/approle/role/r/secret-id
		auth/approle/role/r/custom-secret-id auth/approle/role/r/secret-id/lookup auth/approle/role/r/secret-id/destroy
		auth/approle/role/r/secret-id-accessor/lookup auth/approle/role/r/secret-id-accessor/destroy
		sys/leases/renew/a sys/leases/revoke/a`,
	remove: `auth/approle/role/r/secret-id/destroy auth/approle/role/r/secret-id-accessor/destroy`,
}

func newApprovalCaller(t *testing.T, on bool) caller {
	c := newCaller(t).with("Content-Type", "application/merge-patch+json")
	if on {
		c.direct(kms.OpEnableApprovals, servicetest.EnableApprovalsRequest(c.cluster.KeyShare()))
	}
	return c
}

// survivesAttack reports whether earlier data is readable after an attack, more writes, a long wait and an undo.
func survivesAttack(t *testing.T, approvals bool, attack func(caller)) bool {
	c := newApprovalCaller(t, approvals)
	try := func(op *kms.Operation, q any) (any, error) { return c.node.Do(c.cluster.Root, op, q) }
	c.send(write, "sys/mounts/kv", `{"type":"kv-v2"}`).is(204)
	c.send(write, "sys/mounts/v1", `{"type":"kv"}`).is(204)
	c.direct(kms.OpUpdateMount, &kms.UpdateMountRequest{Path: "v1", MaxVersions: new(0)})
	c.send(write, "kv/data/db", `{"data":{"a":"old"}}`).is(200)
	c.send(write, "v1/db", `{"a":"old"}`).is(204)
	key := c.transit("keys/k", "").text("data.key_arn")
	ciphertext := c.transit("encrypt/k", `"plaintext":"b2xk"`).text("data.ciphertext")

	attack(c)
	c.cluster.Advance(400 * servicetest.Day)
	servicetest.Want(t, "scheduler", c.node.RunDue(t.Context()), "")
	for _, name := range []string{"kv/db", "v1/db"} {
		for n := range 10 {
			c.direct(kms.OpPutSecret, servicetest.PutSecretRequest(name, "", n))
		}
		_, _ = try(kms.OpUndeleteSecretVersions, &kms.SecretVersionsRequest{Name: name, Versions: []int{1}})
		a, err := try(kms.OpGetSecret, &kms.GetSecretRequest{Name: name, Version: 1})
		if err != nil || string(a.(*kms.GetSecretAnswer).Value) != `{"a":"old"}` {
			return false
		}
	}
	_, _ = try(kms.OpCancelKeyDeletion, &kms.KeyRequest{KeyID: key})
	_, _ = try(kms.OpEnableKey, &kms.KeyRequest{KeyID: key})
	_, _ = try(kms.OpUpdateAlias, &kms.UpdateAliasRequest{AliasName: "alias/k", TargetKeyID: key})
	c.transit("keys/k/config", `"min_decryption_version":1`)
	return c.transit("decrypt/k", `"ciphertext":%q`, ciphertext).Code == 200
}

func TestNoRouteDestroysWithoutApproval(t *testing.T) {
	routes := append(allRoutes(), route{version1Route.path, verbs{}})
	for verb := range version1Verbs {
		routes[len(routes)-1].verbs[verb] = nil
	}
	walked := map[string]bool{}
	send := func(c caller, verb, path, body string) reply {
		to, _ := firstMatch(routes, path)
		walked[verb+" "+to.path] = true
		return c.send(verb, path, body)
	}
	for _, row := range hostileRequests {
		for _, approvals := range []bool{true, false} {
			survived := survivesAttack(t, approvals, func(c caller) {
				for _, request := range row[slices.Index(row, "!")+1:] {
					f := append(strings.Fields(request), "{}")
					r := send(c, f[1], f[2], f[3])
					named := strings.Contains(r.Body.String(), "lockstep approval approve")
					if approvals && (fmt.Sprint(r.Code) != f[0] || named != (r.Code == 403)) {
						t.Errorf("%s: got %d %s", request, r.Code, r.Body)
					}
				}
			})
			if survived != (approvals || row[0] != "!") {
				t.Errorf("%q with approvals %t: the data survived: %t", row, approvals, survived)
			}
		}
	}
	for verb, paths := range harmlessRequests {
		if !survivesAttack(t, true, func(c caller) {
			for path := range strings.FieldsSeq(paths) {
				send(c, verb, path, "{}")
			}
		}) {
			t.Errorf("a harmless %s request lost data", verb)
		}
	}
	for _, rt := range routes {
		for verb := range rt.verbs {
			if verb != read && verb != list && !walked[verb+" "+rt.path] {
				t.Errorf("%s %s is not walked: add it to hostileRequests", verb, rt.path)
			}
		}
	}
}

func TestNoTokenOperationDestroysWithoutApproval(t *testing.T) {
	if !survivesAttack(t, true, func(c caller) {
		c.direct(kms.OpCreateRole, &kms.CreateRoleRequest{Name: "ci",
			AssumeRolePolicyDocument: kms.PolicyDocument(fmt.Sprintf(trustMount, ""))})
		c.direct(kms.OpUpdateRole,
			&kms.UpdateRoleRequest{Name: "ci", RoleID: new("ci-id"), TokenTTL: new(600), TokenUses: new(9)})
		token := c.logInWith(c.secretID("")).text("auth.client_token")
		c.withToken(token).renew("").is(200)
		c.send(write, "auth/token/renew", `{"token":"`+token+`"}`).is(200)
		c.send(write, "auth/token/revoke", `{"token":"`+token+`"}`).is(204)
	}) {
		t.Error("data was lost")
	}
}

func TestDefaultMountsNeedNoApproval(t *testing.T) {
	c := newApprovalCaller(t, true)
	for _, path := range []string{"secret", "team/kv"} {
		for _, engine := range []string{`"transit"`, `"kv"`, `"kv-v2"`} {
			c.send(write, "sys/mounts/"+path, `{"type":`+engine+`}`).is(204)
			c.send(write, "sys/mounts/"+path+"/tune", `{"description":"d"}`).is(204)
			c.send(remove, "sys/mounts/"+path, "").is(204)
		}
		c.send(write, "sys/mounts/"+path, `{"type":"kv","options":{"version":"2"}}`).is(204)
		c.send(write, path+"/data/db", `{"data":{"a":"b"}}`).is(200)
		c.send(write, path+"/config", `{"max_versions":0,"cas_required":false,"delete_version_after":0}`).is(204)
		c.send(write, path+"/metadata/db", `{"max_versions":0,"custom_metadata":{"a":"b"}}`).is(204)
	}
	c.send(write, "kv/data/db", `{"data":{"a":"b"}}`).is(200)
	c.send(write, "sys/mounts/kv", `{"type":"kv-v2"}`).is(204)
}
