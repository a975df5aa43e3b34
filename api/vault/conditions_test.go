package vault

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// onlyIf returns a new user who may do everything under a condition.
func (c caller) onlyIf(name, condition string) servicetest.Credentials {
	who := c.user(name, condition, "*")
	c.direct(kms.OpPutUserPolicy, &kms.PutInlinePolicyRequest{Name: name, PolicyName: "kv",
		PolicyDocument: servicetest.Permit("kv:*", "*", condition)})
	return who
}

const anyWrite = `{"data":{"a":"b"},"plaintext":"","versions":[1]}`

func TestCapabilitiesAreToldApart(t *testing.T) {
	l := newLogins(t)
	l.send("PUT", "kv/data/old", anyWrite).is(200)
	l.transit("keys/old", "").is(200)
	for _, capability := range []string{"create", "read", "patch", "list", "update", "delete"} {
		c := l.as(l.onlyIf(capability, `{"StringEquals":{"vault:Capability":"`+capability+`"}}`))
		for _, row := range []string{
			"create PUT kv/data/NEW", "update PUT kv/data/old", "patch PATCH kv/data/old", "patch PATCH kv/data/none",
			"create PUT kv/metadata/NEW2", "update PUT kv/metadata/old", "patch PATCH kv/metadata/old",
			"update PUT kv/destroy/none", "read GET kv/data/old", "list LIST kv/metadata", "delete DELETE kv/data/old",
			"create PUT transit/encrypt/NEW", "update PUT transit/encrypt/old", "update PUT transit/keys/NEW2",
			"update PUT transit/random", "read GET transit/keys/none",
		} {
			q, want := strings.Fields(strings.ReplaceAll(row, "NEW", capability)), 200
			if q[0] != capability {
				want = 403
			} else if strings.HasSuffix(row, "none") && q[1] != "PUT" {
				want = 404
			}
			if r := c.send(q[1], q[2], anyWrite); r.Code != want && (want != 200 || r.Code != 204) {
				t.Errorf("with %s, %s: %d %s", capability, row, r.Code, r.Body)
			}
		}
		if got := strings.Join(c.capabilities("kv/metadata/old"), " "); got != capability {
			t.Errorf("with %s, the capabilities are %s", capability, got)
		}
	}
}

func TestPathHasOneSpelling(t *testing.T) {
	l := newLogins(t)
	who := l.onlyIf("shop", `{"StringLike":{"vault:Path":"*"},"StringNotLike":{
		"vault:Path":["transit/keys/a","kv/metadata/a/"],"vault:NumberedPath":"1:kv/2:data/3:*/4:db/5"}}`)
	for path, status := range map[string]int{
		"transit/keys/b": 404, "transit/keys/a": 403, "transit/keys/a/": 403, "/transit//keys/%61//": 403,
		"kv/metadata/b?list=true": 404, "kv/metadata/a?list=true": 403, "kv/metadata/a/?list=true": 403,
		"kv/data/a/db": 403, "kv/data/a/b/db": 404, "kv/data/a/4:db/5": 404,
	} {
		l.as(who).get(path).is(status)
	}
	_, err := l.node.Do(who, kms.OpGetSecret, &kms.GetSecretRequest{Name: "kv/b"})
	if kms.CodeOf(err) != kms.CodeAccessDenied {
		t.Errorf("at another door: %v", err)
	}
}

// Unlike in version 1, a deleted secret still exists.
func TestCreateDoesNotReplaceADeletedSecretInVersion2(t *testing.T) {
	l := newLogins(t)
	c := l.as(l.onlyIf("shop", `{"StringEquals":{"vault:Capability":"create"}}`))
	c.send("PUT", "kv/data/a", anyWrite).is(200)
	l.send("DELETE", "kv/data/a", "").is(204)
	c.send("PUT", "kv/data/a", anyWrite).is(403)
}

func TestCreateInVersion1(t *testing.T) {
	l := newLogins(t)
	l.send("PUT", "sys/mounts/old", `{"type":"kv"}`).is(204)
	c := l.as(l.onlyIf("shop", `{"StringEquals":{"vault:Capability":"create"},"Bool":{"vault:KVVersion1":"true"}}`))
	c.send("PUT", "kv/data/a", anyWrite).is(403)
	for _, path := range []string{"old/a", "old/data/a", "old/encrypt/a"} {
		c.send("PUT", path, anyWrite).is(204)
		c.send("PUT", path, anyWrite).is(403)
		l.send("DELETE", path, "").is(204)
		c.send("PUT", path, anyWrite).is(204)
		if got := strings.Join(c.capabilities(path), " "); got != "create" {
			t.Errorf("the capabilities on %s are %s", path, got)
		}
	}
}

// The claims of an issuer named vault have the same prefix as the condition keys of the Vault API.
func TestClaimCannotSupplyAVaultConditionKey(t *testing.T) {
	l := newLogins(t)
	issuer := oidctest.New(t)
	issuer.SetNow(l.now)
	l.do(kms.OpCreateOIDCProvider, &kms.CreateOIDCProviderRequest{URL: "vault", ClientIDList: []string{"app"},
		JWKS: issuer.Keys()})
	provider := servicetest.IAMARN(servicetest.Operator, "oidc-provider/vault")
	token := issuer.Token(object{"iss": "vault", "sub": "a", "path": "a", "aud": "app"})
	for claim, want := range map[string]kms.Code{"sub": "", "path": kms.CodeAccessDenied} {
		trust := fmt.Sprintf(trustMount, `,"Condition":{"StringEquals":{"vault:`+claim+`":"a"}}`)
		l.do(kms.OpCreateRole, &kms.CreateRoleRequest{Name: claim,
			AssumeRolePolicyDocument: kms.PolicyDocument(strings.Replace(trust, "auth/approle", provider, 1))})
		q := &kms.AssumeRoleWithWebIdentityRequest{RoleARN: servicetest.IAMARN(servicetest.Operator, "role/"+claim),
			RoleSessionName: "job", WebIdentityToken: kms.SensitiveString(token)}
		if _, err := l.node.Do(servicetest.Credentials{}, kms.OpAssumeRoleWithWebIdentity, q); kms.CodeOf(err) != want {
			t.Errorf("a condition on vault:%s: %v, want %q", claim, err, want)
		}
	}
}
