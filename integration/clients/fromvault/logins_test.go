package fromvault

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

var appRoleEdges = map[string]object{
	"plain":    {},
	"minute":   {"token_ttl": 60, "token_max_ttl": 600},
	"periodic": {"token_period": "2h", "token_max_ttl": "3h"},
	"ending":   {"token_period": "2h", "token_explicit_max_ttl": "1h"},
	"counted":  {"token_ttl": "20m", "token_num_uses": 3},
	"once":     {"secret_id_ttl": "10m", "secret_id_num_uses": 1},
	"year":     {"secret_id_ttl": "8760h", "secret_id_num_uses": 2, "secret_id_bound_cidrs": "127.0.0.0/8"},
}

// transcript notes what one server answers, without what differs by chance.
type transcript struct{ lines []string }

func (tr *transcript) send(s side, method, path string, in object) object {
	status, out := s.send(method, path, in)
	body, isLogin := out["auth"].(object)
	if !isLogin {
		body, _ = out["data"].(object)
	}
	line := fmt.Sprint(method, " ", path, ": ", status)
	// OpenBao's look-ups show these two as they were asked for, and the cluster's as both servers have cut them.
	if period, ok := body["period"].(float64); ok {
		body["period"] = min(period, body["creation_ttl"].(float64))
	}
	if ttl, ok := body["secret_id_ttl"].(float64); ok && body["creation_time"] != nil {
		body["secret_id_ttl"] = min(ttl, 32*86400)
	}
	for _, name := range []string{"lease_duration", "ttl", "creation_ttl", "period", "secret_id_ttl"} {
		if seconds, ok := body[name].(float64); ok {
			line += fmt.Sprintf(" %s=%.0fm", name, math.Round(seconds/60))
		}
	}
	if path != "auth/token/renew-self" {
		line += fmt.Sprint(" ", body["num_uses"], body["secret_id_num_uses"], body["role_id"])
	}
	if metadata, ok := body["metadata"].(object); ok && path != "auth/token/renew-self" {
		line += fmt.Sprint(" ", metadata["role_name"], metadata["host"])
	}
	keys, _ := body["keys"].([]any)
	tr.lines = append(tr.lines, fmt.Sprint(line, " ", len(keys)))
	return body
}

// live logs in, and takes the token through its life.
func (tr *transcript) live(s side, mount string, in object) {
	token, ok := tr.send(s.as(""), "PUT", "auth/"+mount+"/login", in)["client_token"].(string)
	if s = s.as(token); !ok {
		return
	}
	tr.send(s, "GET", "auth/token/lookup-self", nil)
	tr.send(s, "PUT", "auth/token/renew-self", object{"increment": "5m"})
	tr.send(s, "GET", "secret/data/app", nil)
	tr.send(s, "PUT", "auth/token/renew-self", object{"increment": "9000h"})
	tr.send(s, "GET", "auth/token/lookup-self", nil)
	tr.send(s, "PUT", "auth/token/renew-self", nil)
	tr.send(s, "PUT", "auth/token/revoke-self", nil)
	tr.send(s, "GET", "secret/data/app", nil)
}

func (tr *transcript) useAppRole(s side, mount, name string) {
	role := "auth/" + mount + "/role/" + name
	id := tr.send(s, "GET", role+"/role-id", nil)["role_id"]
	issued := tr.send(s, "PUT", role+"/secret-id", object{"metadata": `{"host":"a"}`})
	secret := object{"secret_id": issued["secret_id"]}
	for range 3 {
		tr.send(s, "PUT", role+"/secret-id/lookup", secret)
		tr.live(s, mount, object{"role_id": id, "secret_id": issued["secret_id"]})
	}
	tr.send(s, "PUT", role+"/secret-id/destroy", secret)
	tr.send(s, "LIST", role+"/secret-id", nil)
	tr.send(s, "PUT", role+"/secret-id", object{"num_uses": 5})
	tr.send(s, "PUT", role+"/secret-id", object{"ttl": "15m"})
	custom := tr.send(s, "PUT", role+"/custom-secret-id", object{"secret_id": "custom"})
	tr.send(s, "LIST", role+"/secret-id", nil)
	for _, step := range []string{"lookup", "destroy", "lookup"} {
		tr.send(s, "PUT", role+"/secret-id-accessor/"+step, object{"secret_id_accessor": custom["secret_id_accessor"]})
	}
	tr.live(s, mount, object{"role_id": id, "secret_id": "custom"})
}

// addLogins gives OpenBao the roles, and returns the login of the one that issues the others' secret ids.
func addLogins(t *testing.T, bao side, issuer ed25519.PublicKey) object {
	bao.do(t, "PUT", "secret/data/app", object{"data": object{"a": "b"}})
	bao.do(t, "PUT", "sys/policies/acl/app", object{"policy": `path "secret/data/app" { capabilities = ["read"] }`})
	bao.do(t, "PUT", "sys/policies/acl/issue", object{"policy": `
		path "auth/approle/role/+/role-id" { capabilities = ["read"] }
		path "auth/approle/role/+/secret-id*" { capabilities = ["update", "list"] }
		path "auth/approle/role/+/custom-secret-id" { capabilities = ["update"] }
		path "auth/approle/role/jenkins/*" { capabilities = ["deny"] }`})
	bao.do(t, "PUT", "sys/auth/approle", object{"type": "approle"})
	bao.do(t, "PUT", "sys/auth/team/hosts", object{"type": "approle",
		"config": object{"default_lease_ttl": "10m", "max_lease_ttl": "30m"}})
	for name, settings := range appRoleEdges {
		bao.do(t, "PUT", "auth/approle/role/"+name, settings)
		bao.do(t, "PUT", "auth/approle/role/"+name, object{"token_policies": "app"})
	}
	bao.do(t, "PUT", "auth/team/hosts/role/plain", object{"token_policies": "app"})
	bao.do(t, "PUT", "sys/auth/jwt", object{"type": "jwt"})
	key := pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: must(x509.MarshalPKIXPublicKey(issuer))})
	bao.do(t, "PUT", "auth/jwt/config", object{"bound_issuer": "rke", "jwt_validation_pubkeys": string(key)})
	bao.do(t, "PUT", "auth/jwt/role/service", object{"role_type": "jwt", "user_claim": "sub", "bound_subject": "a",
		"bound_audiences": "vault", "token_policies": "app", "token_ttl": 60})
	const jenkins = "auth/approle/role/jenkins"
	bao.do(t, "PUT", jenkins, object{"token_policies": "issue"})
	return object{"role_id": bao.do(t, "GET", jenkins+"/role-id", nil)["role_id"],
		"secret_id": bao.do(t, "PUT", jenkins+"/secret-id", nil)["secret_id"]}
}

func TestLoginsLastAsInOpenBao(t *testing.T) {
	bao, c := startBao(t), cluster.Start(t, cluster.Options{})
	public, private := must2(ed25519.GenerateKey(nil))
	jenkins := addLogins(t, bao, public)
	m := c.Manual(t, page)
	encode := base64.RawURLEncoding.EncodeToString
	keys := m.Write("jwks.json", `{"keys":[{"kty":"OKP","crv":"Ed25519","x":"`+encode(public)+`"}]}`)
	const register = "lockstep role secret-id import approle-jenkins "
	bao.run(t, c, true, "lockstep migrate vault --draft "+m.Dir+"/access.sh", register+"FILE")
	m.Run(`mkdir bin; ln -s "$0" bin/lockstep; PATH=$PWD/bin:$PATH sh access.sh`, "JWKS_JWT="+keys)
	bao.run(t, c, false, "lockstep migrate vault --verify", register+"FILE")
	m.Run(register + m.Write("secret-id", fmt.Sprintln(jenkins["secret_id"])))
	bao.run(t, c, true, "lockstep migrate vault --verify")

	play := func(root side) []string {
		var tr transcript
		issuer := root.as(root.as("").do(t, "PUT", "auth/approle/login", jenkins)["client_token"].(string))
		for _, name := range slices.Sorted(maps.Keys(appRoleEdges)) {
			tr.useAppRole(issuer, "approle", name)
		}
		tr.useAppRole(root, "team/hosts", "plain")
		for _, role := range []string{"approle/role/jenkins", "approle/role/none", "team/hosts/role/plain"} {
			tr.send(issuer, "PUT", "auth/"+role+"/secret-id", nil)
		}
		tr.live(root, "team/hosts", jenkins)
		now := time.Now().Unix()
		for _, change := range []object{{}, {"azp": "shop"}, {"aud": "shop", "azp": "vault"}, {"iss": "https://rke"},
			{"exp": now - 30}, {"exp": now - 90}, {"nbf": now + 30}, {"nbf": now + 90}} {
			claims := object{"iss": "rke", "aud": "vault", "sub": "a", "iat": now - 600, "exp": now + 600}
			maps.Copy(claims, change)
			token := encode([]byte(`{"alg":"EdDSA"}`)) + "." + encode(must(json.Marshal(claims)))
			token += "." + encode(ed25519.Sign(private, []byte(token)))
			tr.live(root, "jwt", object{"role": "service", "jwt": token})
		}
		return tr.lines
	}
	there, here := play(bao), play(sideOf(c))
	for i := range min(len(there), len(here)) {
		if there[i] != here[i] {
			t.Errorf("request %d\nOpenBao: %s\nhere:    %s", i, there[i], here[i])
		}
	}
	t.Logf("%d requests to OpenBao, %d here", len(there), len(here))
}

func TestLoginsThatOpenBaoHasEndedAreNamed(t *testing.T) {
	bao, c := startBao(t), cluster.Start(t, cluster.Options{})
	const role, gone = "auth/ended/role/ended", "1 secret ID in Lockstep that Vault has destroyed"
	bao.do(t, "DELETE", "sys/mounts/secret", nil)
	bao.do(t, "PUT", "sys/auth/ended", object{"type": "approle"})
	bao.do(t, "PUT", role, object{"token_ttl": 60})
	secret := object{"secret_id": bao.do(t, "PUT", role+"/secret-id", nil)["secret_id"]}
	bao.run(t, c, true, "cd "+t.TempDir()+`; lockstep migrate vault --draft access.sh
		mkdir bin; ln -s "$0" bin/lockstep; PATH=$PWD/bin:$PATH sh access.sh
		lockstep role secret-id import ended <<<`+secret["secret_id"].(string))
	bao.run(t, c, true, verifyCommand)
	bao.do(t, "PUT", role+"/secret-id/destroy", secret)
	bao.run(t, c, false, verifyCommand, gone, "lockstep role secret-id list ended")
	c.Script(t, "lockstep role secret-id list ended")
	bao.do(t, "PUT", role+"/secret-id", nil) // Both sides have one again.
	bao.run(t, c, false, moveCommand, gone)
	bao.do(t, "DELETE", role, nil)
	bao.run(t, c, false, verifyCommand, "but still work in Lockstep: ended.")
	startBao(t).run(t, c, true, moveCommand+" --dry-run")
}

func TestAppRoleOfTheManual(t *testing.T) {
	c := cluster.Get(t)
	m := c.Manual(t, "operations/access.md")
	m.Run(m.Block("--role-id"))
	secret := sideOf(c).do(t, "PUT", "auth/approle/role/nightly/secret-id", nil)["secret_id"]
	login := sideOf(c).do(t, "PUT", "auth/approle/login", object{"role_id": "nightly", "secret_id": secret})
	if login["lease_duration"] != 1200.0 {
		t.Errorf("the token lasts %v seconds", login["lease_duration"])
	}
}
