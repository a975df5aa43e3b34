package fromvault

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

const teamPolicy = `
path "kv/shop/*"          { capabilities = ["read"] }
path "secret/data/shop/*" { capabilities = ["read"] }
path "sops/encrypt/shop"  { capabilities = ["update"] }
path "sops/decrypt/shop"  { capabilities = ["update"] }`

// The agent notes everything that it renders, so that a wrong value is seen even if a right one follows.
const agentConfig = `
vault { address = %q }
auto_auth {
  method "%[2]s" { config = { %[3]s } }
  sink "file" { config = { path = "%[2]s.token" } }
}
template_config { static_secret_render_interval = "1s" }
template {
  destination = "%[2]s.env"
  exec { command = ["/bin/sh", "-c", "/bin/cat %[2]s.env >> rendered"] }
  contents = <<END
{{ with secret "kv/shop/config" }}DB={{ .Data.password }}{{ end }}
{{ with secret "secret/shop/api" }}API={{ .Data.data.password }}{{ end }}
END
}`

var agentLogins = map[string]string{
	"approle": `role_id_file_path = "role-id", secret_id_file_path = "secret-id",
		remove_secret_id_file_after_reading = false`,
	"jwt": `role = "shop", path = "jwt", remove_jwt_after_reading = false`,
}

// setUpTeam fills OpenBao, and writes the files with which the team's programs log in.
func setUpTeam(t *testing.T, bao side, m *cluster.Manual) {
	bao.enable(t, "kv", "kv")
	bao.enable(t, "sops", "transit")
	bao.do(t, "PUT", "sops/keys/shop", nil)
	bao.do(t, "PUT", "kv/shop/leaked", object{"password": "known"})
	bao.do(t, "PUT", "kv/payroll", object{"password": "not theirs"})
	bao.do(t, "PUT", "sys/policies/acl/shop", object{"policy": teamPolicy})
	const role, issuer = "auth/approle/role/shop", "https://ci.example"
	bao.do(t, "PUT", "sys/auth/approle", object{"type": "approle"})
	bao.do(t, "PUT", role, object{"token_policies": "shop", "token_ttl": 10})
	m.Write("role-id", bao.do(t, "GET", role+"/role-id", nil)["role_id"].(string))
	m.Write("secret-id", bao.do(t, "PUT", role+"/secret-id", nil)["secret_id"].(string))

	public, private := must2(ed25519.GenerateKey(nil))
	key := pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: must(x509.MarshalPKIXPublicKey(public))})
	bao.do(t, "PUT", "sys/auth/jwt", object{"type": "jwt"})
	bao.do(t, "PUT", "auth/jwt/config", object{"bound_issuer": issuer, "jwt_validation_pubkeys": string(key)})
	bao.do(t, "PUT", "auth/jwt/role/shop", object{"role_type": "jwt", "user_claim": "sub", "bound_subject": "job",
		"bound_audiences": "vault", "token_policies": "shop", "token_ttl": 10})
	encode, now := base64.RawURLEncoding.EncodeToString, time.Now().Unix()
	token := encode([]byte(`{"alg":"EdDSA"}`)) + "." +
		encode(must(json.Marshal(object{"iss": issuer, "aud": "vault", "sub": "job", "iat": now, "exp": now + 3600})))
	m.Write("jwt", token+"."+encode(ed25519.Sign(private, []byte(token))))
	m.Write("jwks.json", `{"keys":[{"kty":"OKP","crv":"Ed25519","x":"`+encode(public)+`"}]}`)
}

// TestTeamMovesWhileItWorks follows the page. No consumer is edited or restarted: only Vault's address leads elsewhere.
func TestTeamMovesWhileItWorks(t *testing.T) {
	bao, c := startBao(t), cluster.Start(t, cluster.Options{})
	m, sopsProgram := c.Manual(t, page), cluster.Program(t, cluster.Sops)
	setUpTeam(t, bao, m)
	var target atomic.Pointer[url.URL]
	target.Store(must(url.Parse(bao.url)))
	address := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(target.Load())
	}})
	t.Cleanup(address.Close)
	read := func(name string) string {
		text, _ := os.ReadFile(filepath.Join(m.Dir, name))
		return string(text)
	}
	changePasswords := func(s side, to string) {
		t.Helper()
		s.do(t, "PUT", "kv/shop/config", object{"password": to, "ttl": "1s"})
		s.do(t, "PUT", "secret/data/shop/api", entryOf(to))
		for method := range agentLogins {
			m.Await("the agent with "+method+" renders "+to, func() error {
				if got := read(method + ".env"); got != "DB="+to+"\nAPI="+to+"\n" {
					return fmt.Errorf("it has %q", got)
				}
				return nil
			})
		}
	}
	sops := func(args string) string {
		t.Helper()
		return m.Run(sopsProgram+" "+args, "HOME="+m.Dir, "VAULT_TOKEN="+read("approle.token"))
	}
	encrypt := func(name string) {
		t.Helper()
		sops("encrypt -i --hc-vault-transit " + address.URL + "/v1/sops/keys/shop " + m.Write(name, "name: "+name))
	}
	for method, login := range agentLogins {
		config := m.Write(method+".hcl", fmt.Sprintf(agentConfig, address.URL, method, login))
		m.Start(nil, baoCommand(t).Path, "agent", "-config", config)
	}
	changePasswords(bao, "word-1")
	encrypt("1.yaml")

	bao.run(t, c, false, "cd "+m.Dir+"; "+m.Block("--draft"), "sops/keys/shop/config exportable=true")
	bao.do(t, "PUT", "sops/keys/shop/config", object{"exportable": true})
	bao.run(t, c, true, moveCommand)
	m.Run(`mkdir bin; ln -s "$0" bin/lockstep; PATH=$PWD/bin:$PATH sh access.sh`, "JWKS_JWT=jwks.json")
	m.Run("lockstep role secret-id import approle-shop secret-id")

	changePasswords(bao, "word-2")
	bao.do(t, "PUT", "sops/keys/shop/rotate", nil)
	bao.do(t, "DELETE", "kv/shop/leaked", nil)
	encrypt("2.yaml")
	bao.run(t, c, false, verifyCommand, "lists 4 differences")
	bao.run(t, c, true, m.Block("--verify"))

	target.Store(must(url.Parse(c.Vault[1])))
	bao.do(t, "PUT", "sys/seal", nil)
	changePasswords(sideOf(c), "word-3")
	encrypt("3.yaml")
	for _, name := range []string{"1.yaml", "2.yaml", "3.yaml"} {
		if got := sops("decrypt " + name); got != "name: "+name {
			t.Errorf("sops reads %q in %s", got, name)
		}
	}
	for path, want := range map[string]int{"kv/shop/leaked": 404, "kv/payroll": 403} {
		if status, _ := sideOf(c).as(read("jwt.token")).send("GET", path, nil); status != want {
			t.Errorf("%s: %d", path, status)
		}
	}
	if all := read("rendered"); all == "" || strings.Count(all, "=word-") != strings.Count(all, "\n") {
		t.Errorf("the agents have rendered\n%s", all)
	}
}
