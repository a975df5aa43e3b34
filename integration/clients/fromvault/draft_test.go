package fromvault

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/api"
	"github.com/hashicorp/vault/sdk/helper/keysutil"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

const shopPolicy = `
# The shop reads its secrets, except the administrators'.
path "apps/data/shop/*"       { capabilities = ["read", "update"] }
path "apps/data/shop/admin"   { capabilities = ["deny"] }
path "apps/data/shop/fixed"   { capabilities = ["read"] }
path "apps/metadata/shop"     { capabilities = ["list"] }
path "transit/+/drafted.shop" { capabilities = ["update"] }
path "transit/rewrap/*"       { capabilities = ["update"] }
path "transit/keys/bucket-*"  { capabilities = ["create", "update"] }
path "apps/data/{{identity.entity.name}}/*" { capabilities = ["read"] }
path "pki/issue/shop"         { capabilities = ["update"] }
`

// TestDraftGivesTheRightsOfVault follows the page's steps, and logs in as each kind of consumer.
func TestDraftGivesTheRightsOfVault(t *testing.T) {
	s := newServer(t)
	s.mountKV(t, "apps", "2")
	for _, path := range []string{"shop/db", "shop/admin", "shop/fixed", "other"} {
		must(s.client.KVv2("apps").Put(ctx, path, object{"a": "b"}))
	}
	s.create(keysutil.PolicyRequest{Name: "drafted.shop"}, 1)
	s.create(keysutil.PolicyRequest{Name: "drafted.other"}, 1)
	public, private := must2(ed25519.GenerateKey(nil))
	ca := &x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
		NotAfter: time.Now().Add(time.Hour)}
	ca.Subject.CommonName = "office"
	caPEM := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE",
		Bytes: must(x509.CreateCertificate(rand.Reader, ca, ca, public, private))})
	shop := []string{"shop"}
	for path, answer := range map[string]object{
		"sys/policies/acl/shop": {"policy": shopPolicy},
		"sys/policies/acl/json": {"policy": `{"path": {"apps/*": {"policy": "read"}}}`},
		"sys/auth": {"k8s-prod/": object{"type": "kubernetes"}, "gitlab/": object{"type": "jwt"},
			"approle-ci/": object{"type": "approle"}, "cert/": object{"type": "cert"}, "ldap/": object{"type": "ldap"}},
		"auth/k8s-prod/role/app": {"token_policies": shop, "token_ttl": 7200,
			"bound_service_account_names": shop, "bound_service_account_namespaces": []string{"prod-*"}},
		"auth/gitlab/config": {"bound_issuer": "https://gitlab.example", "default_role": "app"},
		"auth/gitlab/role/app": {"token_policies": shop, "bound_audiences": []string{"vault"},
			"bound_claims_type": "glob", "user_claim": "/user/mail", "user_claim_json_pointer": true,
			"bound_claims": object{"project_id": "7", "ref": []string{"main", "release/*"}}},
		"auth/gitlab/role/fenced":    {"token_policies": shop, "token_bound_cidrs": []string{"192.0.2.0/24"}},
		"auth/approle-ci/role/build": {"token_policies": []string{"shop", "missing"}},

		"auth/approle-ci/role/build/role-id": {"role_id": "build-id"},
		"auth/cert/certs/till": {"token_policies": shop, "certificate": string(caPEM),
			"allowed_common_names": []string{"till-*", "Doe, Ann"}},
	} {
		s.answers[path] = answer
	}

	c := cluster.Get(t)
	m := c.Manual(t, page)
	encode := func(v any) string { return base64.RawURLEncoding.EncodeToString(must(json.Marshal(v))) }
	keys := m.Write("jwks.json", string(must(json.Marshal(object{"keys": []object{{"kty": "OKP", "crv": "Ed25519",
		"kid": "1", "x": base64.RawURLEncoding.EncodeToString(public)}}}))))
	env := []string{"VAULT_ADDR=" + s.url, "VAULT_TOKEN=token", "JWKS_K8S_PROD=" + keys, "JWKS_GITLAB=" + keys}
	s.run(t, false, "cd "+m.Dir+"; "+m.Block("--draft"), "access.sh was written, but differs from Vault")
	t.Log(m.Run("lockstep migrate vault; cat access.sh", env...))
	s.run(t, true, "cat "+m.Dir+"/access.sh", "since it has a template", "pki/issue/shop has no equivalent",
		"bound to addresses", "Its policy missing was not found", "The type ldap has no equivalent")
	s.run(t, false, "lockstep migrate vault --draft "+m.Dir+"/access.sh", "exists")
	// The script runs in a shell of its own, which needs the command on its path.
	const runScript = `mkdir -p bin; ln -sf "$0" bin/lockstep; PATH=$PWD/bin:$PATH sh access.sh`
	if _, err := c.Shell(t, "cd "+m.Dir+"; "+runScript, env...); err == nil ||
		!strings.Contains(err.Error(), "ISSUER_K8S_PROD") {
		t.Fatalf("without the issuer: %v", err)
	}
	const kubernetes = "https://kubernetes.default.svc"
	m.Run(runScript, append(env, "ISSUER_K8S_PROD="+kubernetes)...)

	login := func(mount string, in object) (*api.Client, error) {
		if claims, ok := in["jwt"].(object); ok {
			claims["exp"], claims["iat"] = time.Now().Add(time.Hour).Unix(), time.Now().Unix()
			signed := encode(object{"alg": "EdDSA", "kid": "1"}) + "." + encode(claims)
			in["jwt"] = signed + "." + base64.RawURLEncoding.EncodeToString(ed25519.Sign(private, []byte(signed)))
		}
		answer, err := newClient(c.Vault[0], "").Logical().Write("auth/"+mount+"/login", in)
		if err != nil {
			return nil, err
		}
		return newClient(c.Vault[0], answer.Auth.ClientToken), nil
	}
	pod := func(namespace string) object {
		return object{"role": "app", "jwt": object{"iss": kubernetes, "aud": []string{kubernetes},
			"sub": "system:serviceaccount:" + namespace + ":shop"}}
	}
	job := func(project, ref string) object {
		return object{"jwt": object{"iss": "https://gitlab.example", "aud": "vault", "sub": "job",
			"project_id": project, "ref": ref, "user": object{"mail": "ann"}}}
	}
	m.Run("echo old-secret | lockstep role secret-id import build")
	for mount, in := range map[string]object{"k8s-prod": pod("prod-eu"), "gitlab": job("7", "release/1"),
		"approle-ci": {"role_id": "build-id", "secret_id": "old-secret"}} {
		checkShopRights(t, mount, must(login(mount, in)))
	}
	for _, question := range []string{"alias/drafted/shop decrypt", "apps/shop/db read", "apps/shop/ read"} {
		out := m.Run("lockstep who-can " + question)
		for _, who := range []string{":role/build ", ":role/till ", "oidc-provider/gitlab.example", "auth/approle-ci"} {
			if !strings.Contains(out, who) {
				t.Errorf("who-can %s lacks %s:\n%s", question, who, out)
			}
		}
	}
	// The right to rewrap must not move a text to a key under which the caller may decrypt.
	other := callTransit(t, "encrypt/drafted.other", object{"plaintext": encoded})["ciphertext"].(string)
	must(must(login("k8s-prod", pod("prod-eu"))).Logical().Write("transit/rewrap/drafted.other",
		object{"ciphertext": other}))
	accessKey := regexp.MustCompile(`(?s)(AKIA\w{16})\s.*?SECRET[A-Z ]* (\S{40,})`).FindStringSubmatch(
		m.Run("lockstep user create drafted --policy vault-shop >&2; lockstep access-key create drafted"))
	_, err := c.Shell(t, "lockstep re-encrypt alias/drafted/shop "+strings.TrimPrefix(other, "vault:v1:"),
		"LOCKSTEP_ACCESS_KEY_ID="+accessKey[1], "LOCKSTEP_SECRET_ACCESS_KEY="+accessKey[2])
	if err == nil || !strings.Contains(err.Error(), "access_denied") {
		t.Errorf("re-encrypting under another key: %v", err)
	}
	nameless := job("7", "main")
	delete(nameless["jwt"].(object), "user")
	for i, in := range []object{pod("test"), job("8", "main"), job("7", "feature"), nameless} {
		if _, err := login([]string{"k8s-prod", "gitlab"}[min(i, 1)], in); err == nil {
			t.Errorf("login %d is accepted, which Vault refuses", i)
		}
	}
	s.run(t, true, "lockstep trust-anchor get till -o json", "Doe, Ann", "till-*")
}

func checkShopRights(t *testing.T, who string, c *api.Client) {
	t.Helper()
	in := object{"data": object{"a": "c"}, "plaintext": encoded}
	for request, allowed := range map[string]bool{
		"GET apps/data/shop/db": true, "PUT apps/data/shop/db": true, "GET apps/data/other": false,
		"GET apps/data/shop/admin": false, "GET apps/data/shop/fixed": true, "PUT apps/data/shop/fixed": false,
		"LIST apps/metadata/shop": true, "LIST apps/metadata": false, "DELETE apps/metadata/shop/db": false,
		"PUT transit/encrypt/drafted.shop": true, "PUT transit/encrypt/drafted.other": false,
		"PUT transit/keys/bucket-" + who: true, "PUT transit/keys/elsewhere": false,
	} {
		var err error
		switch verb, path, _ := strings.Cut(request, " "); verb {
		case "GET":
			_, err = c.Logical().Read(path)
		case "LIST":
			_, err = c.Logical().List(path)
		case "DELETE":
			_, err = c.Logical().Delete(path)
		default:
			_, err = c.Logical().Write(path, in)
		}
		refusal, _ := err.(*api.ResponseError)
		if allowed && err != nil || !allowed && (refusal == nil || refusal.StatusCode != http.StatusForbidden) {
			t.Errorf("%s, %s: %v", who, request, err)
		}
	}
}

func must2[A, B any](a A, b B, err error) (A, B) {
	check(err)
	return a, b
}
