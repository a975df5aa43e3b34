package vault

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestTokensEndWithTheirAccessKey(t *testing.T) {
	root := newCallerAt(t, level.Floor) // From level 10, the login gives a session.
	who, stranger := root.user("app", "", "GenerateRandom"), root.withToken("")
	login := func(secret string) reply {
		return stranger.send("POST", "auth/approle/login", fmt.Sprintf(`{"role_id":%q,"secret_id":%q}`, who.AccessKeyID, secret))
	}
	login("").is(400, "invalid role or secret ID")
	root.send("PUT", "auth/approle/login", "").is(400, "invalid role or secret ID")
	token := login(who.Secret).is(200, `"lease_duration":3600`, `"renewable":true`, `"role_name":"app"`, `"data":null`).text("auth.client_token")
	if token != who.AccessKeyID+"."+who.Secret || len(token) >= 240 {
		t.Fatalf("the token is %q", token)
	}
	c := root.withToken(token)
	stranger.with("Authorization", "Bearer "+token).get("auth/token/lookup-self").is(200, `"ttl":0`, `"expire_time":null`)
	c.send("PUT", "auth/token/revoke-self", "").is(400, "not revoked")
	c.send("PUT", "auth/token/renew-self", `{"increment":0}`).is(200, token, `"lease_duration":3600`)
	for _, body := range []string{`{"policies":["less"]}`, `{"num_uses":1}`, `{"period":"1h"}`} {
		c.send("PUT", "auth/token/create", body).is(400)
	}
	child := c.withToken(c.send("POST", "auth/token/create", `{"ttl":"1200s","num_uses":0}`).text("auth.client_token"))
	child.get("auth/token/lookup-self").is(200, `"creation_ttl":1200`).text("data.expire_time")
	child.transit("random", "").is(200)
	child.transit("keys/k", "").is(403)
	child.send("PUT", "auth/token/renew-self", "").is(200)

	root.direct(kms.OpDeleteAccessKey, &kms.DeleteAccessKeyRequest{Name: "app", AccessKeyID: who.AccessKeyID})
	login(who.Secret).is(400, "invalid role or secret ID")
	c.send("PUT", "auth/token/renew-self", "").is(403, "permission denied")
	child.transit("random", "").is(403)
}

func TestAJWTLogsInToARole(t *testing.T) {
	root, issuer := newCaller(t), oidctest.New(t)
	now := func() time.Time { return kms.Time(root.cluster.Now()) }
	issuer.SetNow(now)
	provider := root.direct(kms.OpCreateOIDCProvider, &kms.CreateOIDCProviderRequest{URL: issuer.URL(), ClientIDList: []string{"lockstep"}, CACertificate: issuer.CA()})
	root.direct(kms.OpCreateRole, &kms.CreateRoleRequest{Name: "pod", AssumeRolePolicyDocument: kms.PolicyDocument(fmt.Sprintf(
		`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity","Principal":{"Federated":%q},"Condition":{"StringEquals":{"%s:sub":"orders"}}}}`,
		provider.(*kms.OIDCProviderAnswer).Provider.ARN, strings.TrimPrefix(issuer.URL(), "https://")))})
	c := root.at(servicetest.Options{Now: now}).withToken("")
	login := func(method, subject string) reply {
		return c.send("PUT", "auth/"+method+"/login", fmt.Sprintf(`{"role":"arn:aws:iam::000000000000:role/pod","jwt":%q}`,
			issuer.Token(map[string]any{"aud": "lockstep", "sub": subject})))
	}
	login("jwt", "other").is(403)
	pod := c.withToken(login("kubernetes", "orders").is(200, `"renewable":true`).text("auth.client_token"))
	pod.get("auth/token/lookup-self").is(200, "assumed-role/pod/vault", `"creation_ttl":3600`)
	root.cluster.Advance(40 * time.Minute)
	pod.send("PUT", "auth/token/renew-self", `{"increment":7200}`).is(200, `"lease_duration":1200`, `"renewable":true`)
	root.cluster.Advance(15 * time.Minute)
	pod.send("PUT", "auth/token/renew-self", "").is(403, "permission denied", "log in again")
	pod.get("auth/token/lookup-self").is(200, `"ttl":300`)
	root.cluster.Advance(5 * time.Minute)
	pod.get("auth/token/lookup-self").is(403)
}

func TestRevokeSelfIsServedWhileMemoryIsShort(t *testing.T) {
	c := newCaller(t)
	c = c.withToken(c.send("POST", "auth/token/create", "").is(200).text("auth.client_token"))
	shared := door.New(door.Config{SpareMemory: func() int64 { return 0 }})
	c.door = New(Config{Service: c.node.Service, Node: c, Door: shared}).Handler()
	for range 100 {
		defer shared.Admit(httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil)).Release()
	}
	c.get("auth/token/lookup-self").is(429, "short of memory")
	c.revoke().is(204)
}
