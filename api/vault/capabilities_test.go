package vault

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

func (c caller) capabilities(path string) []string {
	c.t.Helper()
	var answer struct{ Data map[string][]string }
	r := c.send("POST", "sys/capabilities-self", `{"token":"own","path":"`+path+`"}`).is(200, `"warnings":null`)
	if json.Unmarshal(r.Body.Bytes(), &answer) != nil || !slices.Equal(answer.Data[path], answer.Data["capabilities"]) {
		c.t.Fatalf("%s: %s", path, r.Body)
	}
	return answer.Data[path]
}

func TestCapabilitiesAreThoseOfThePolicies(t *testing.T) {
	l := newLogins(t)
	l.send("POST", "sys/mounts/team/pay", `{"type":"transit"}`).is(204)
	for _, path := range []string{"transit/keys/app", "transit/keys/other", "team/pay/keys/app"} {
		l.send("POST", path, "").is(200)
	}
	c := l.as(l.user("shop", `{"StringLike":{"kms:RequestAlias":"*app"}}`, "Encrypt", "DescribeKey",
		"GenerateDataKeyWithoutPlaintext"))
	l.do(kms.OpPutUserPolicy, &kms.PutInlinePolicyRequest{Name: "shop", PolicyName: "kv", PolicyDocument: `{
		"Version":"2012-10-17","Statement":{"Effect":"Allow",
		"Action":["kv:GetSecret","kv:ListSecrets","vault:UpdateMount"],
		"Resource":["arn:aws:kv:*:*:secret/kv/shop/*","arn:aws:vault:*:*:mount/kv"]}}`})
	for path, want := range map[string]string{
		"transit/encrypt/app": "update", "/team/pay//encrypt/app": "update", "transit/keys/app": "read",
		"transit/encrypt/other": "deny", "transit/decrypt/app": "deny", "team/none/encrypt/app": "deny",
		"transit/datakey/wrapped/app": "update", "transit/datakey/plaintext/app": "deny",
		"kv/data/shop/db": "read", "kv/data/bank/db": "deny", "kv/metadata/shop": "list", "kv/config": "read update",
		"sys/mounts/kv/tune": "read update", "sys/mounts/kv": "read", "auth/token/lookup-self": "read update",
		"sys/policies/acl/x": "deny",
	} {
		if got := strings.Join(c.capabilities(path), " "); got != want {
			t.Errorf("%s: %s, want %s", path, got, want)
		}
	}
	l.send("POST", "sys/capabilities-self", `{"paths":["kv/data/a","transit/keys/new","transit/backup/app"]}`).is(200,
		`"kv/data/a":["create","delete","patch","read","update"]`, `"transit/backup/app":["deny"]`,
		`"transit/keys/new":["create","delete","read","update"]`)
	c.send("POST", "sys/capabilities-self", `{"paths":"`+strings.Repeat("a,", maxCapabilityPaths+1)+`"}`).is(400)
}

func TestCapabilitiesNameRoutes(t *testing.T) {
	routes := append(allRoutes(), version1Route)
	for path := range capabilities {
		if !slices.ContainsFunc(routes, func(rt route) bool { return rt.path == path }) {
			t.Errorf("there is no route %s", path)
		}
	}
}
