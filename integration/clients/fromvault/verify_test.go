package fromvault

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

func TestVerifyFindsAMissingRoleAndNamespace(t *testing.T) {
	s := newServer(t)
	s.answers["sys/auth"] = object{"absent/": object{"type": "jwt"}}
	s.answers["auth/absent/role/absent"] = object{"bound_audiences": []string{"a"}, "bound_planet": "Mars"}
	s.answers["sys/namespaces/team"] = object{}
	s.run(t, false, verifyCommand, "auth/absent: The role is missing in Lockstep", "sys/namespaces/team",
		"setting bound_planet")
}

func TestAcceptCoversNoLaterEdit(t *testing.T) {
	s := newServer(t)
	s.answers["sys/auth"] = object{"edited/": object{"type": "jwt"}}
	s.answers["auth/edited/role/edited"] = object{"bound_audiences": []string{"a"}}
	s.run(t, true, `lockstep role create edited --trust - <<<'{"Version":"2012-10-17","Statement":{"Effect":"Allow",
		"Action":"sts:AssumeRole","Principal":{"Service":"rolesanywhere.amazonaws.com"}}}'`)
	const allow = "lockstep secret allow --role edited "
	out := side{s.url, "token"}.run(t, cluster.Get(t), false, allow+"kv/a; "+verifyCommand,
		"edited in Lockstep differs")
	accept := verifyCommand
	for _, match := range regexp.MustCompile(`\[(\w{8})\]`).FindAllStringSubmatch(out, -1) {
		accept += " --accept " + match[1]
	}
	s.run(t, true, accept+" || true", "Accepted: Role edited of auth/edited: The role")
	s.run(t, false, allow+"kv/b; "+accept, "] Role edited of auth/edited: The role")
}

func TestVerifyTakesAnInventoryOfOpenBao(t *testing.T) {
	bao, c := startBao(t), cluster.Start(t, cluster.Options{})
	public, _ := must2(ed25519.GenerateKey(nil))
	jenkins, m := addLogins(t, bao, public), c.Manual(t, page)
	bao.enable(t, "transit", "transit")
	bao.do(t, "PUT", "transit/keys/ca", object{"type": "ed25519", "exportable": true})
	bao.do(t, "PUT", "transit/keys/ca/rotate", nil)
	bao.do(t, "PUT", "sys/policies/acl/sign", object{"policy": `path "transit/sign/ca*" {capabilities=["update"]}`})
	bao.do(t, "PUT", "auth/approle/role/signer", object{"policies": "sign", "period": 60})
	bao.do(t, "PUT", "auth/approle/login", jenkins) // Its token, entity and alias are no difference.
	bao.run(t, c, true, "cd "+m.Dir+"; "+m.Block("--draft")+"\n"+moveCommand+"; (. ./access.sh); "+
		"lockstep role secret-id import approle-jenkins <<<"+jenkins["secret_id"].(string))
	bao.do(t, "PUT", "sys/policies/acl/verify", object{ // The first policy can neither export nor change keys.
		"policy": m.Block(`path "sys/mounts"`)})
	token := bao.do(t, "PUT", "auth/token/create", object{"policies": []string{"verify"}})["client_token"]
	reader := bao.as(token.(string))
	reader.run(t, c, true, verifyCommand)

	other, _ := must2(ed25519.GenerateKey(nil))
	key := pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: must(x509.MarshalPKIXPublicKey(other))})
	totp := bao.do(t, "PUT", "identity/mfa/method/totp", object{"issuer": "a"})["method_id"]
	m.Run(`lockstep role update approle-minute --token-ttl 2m; lockstep auth-mount put team/hosts
		lockstep user create fixed --policy vault-app; lockstep secret allow secret/app --role approle-once`)
	want := []string{"approle-minute in Lockstep differs from a new draft in: login settings (token_ttl).",
		"team/hosts: The role is missing",
		"approle-once in Lockstep differs from a new draft in: policies."}
	m.Run(`lockstep access suspend --issuer auth/approle --yes -- \
		"$(lockstep role secret-id list approle-jenkins -o json | jq -r '.secret_ids[0].accessor')"`)
	want = append(want, "of auth/approle is suspended in Lockstep")
	for _, change := range []struct {
		path, want string
		in         object
	}{
		{"sys/namespaces/team", "sys/namespaces/team", nil},
		{"sys/auth/people", "userpass has no equivalent", object{"type": "userpass"}},
		{"auth/token/roles/nomad", "auth/token/roles/nomad", nil},
		{"auth/token/create", "with the policies app, default", object{"policies": []string{"app"}}},
		{"auth/jwt/role/new", "new of auth/jwt: The role is missing",
			object{"role_type": "jwt", "user_claim": "sub", "bound_audiences": "vault"}},
		{"auth/jwt/role/service", "setting expiration_leeway", object{"role_type": "jwt", "expiration_leeway": 9}},
		{"auth/jwt/cel/role/cel", "cel/role/cel", object{"cel_program": object{"expression": "false"}}},
		{"auth/jwt/config", "OIDC provider (", object{"bound_issuer": "rke", "jwt_validation_pubkeys": string(key)}},
		{"identity/entity", "ann is disabled", object{"name": "ann", "disabled": true}},
		{"identity/group", "group ops (app)", object{"name": "ops", "policies": "app"}},
		{"identity/oidc/client/wiki", "client/wiki", nil},
		{"identity/mfa/login-enforcement/all", "second factor",
			object{"mfa_method_ids": []any{totp}, "auth_method_types": "jwt"}},
	} {
		bao.do(t, "PUT", change.path, change.in)
		want = append(want, change.want)
	}
	var ids []string
	out := reader.run(t, c, false, verifyCommand, want...)
	for _, match := range regexp.MustCompile(`\[(\w{8})\]`).FindAllStringSubmatch(out, -1) {
		ids = append(ids, match[1])
	}
	reader.run(t, c, false, verifyCommand+" --accept "+strings.Join(ids[1:], ","), "lists 1 difference")
	reader.run(t, c, true, verifyCommand+" --accept "+strings.Join(ids, ","))
	m.Run("lockstep role update approle-minute --token-ttl 3m")
	reader.run(t, c, false, verifyCommand+" --accept "+strings.Join(ids, ","), "lists 1 difference")

	bao.do(t, "PUT", "sys/policies/acl/app", object{"policy": `path "secret/data/b" {capabilities=["read"]}`})
	bao.do(t, "PUT", "auth/approle/role/jenkins/secret-id", object{"cidr_list": "192.0.2.0/24"})
	bao.do(t, "PUT", "auth/approle/role/year", object{"secret_id_bound_cidrs": "192.0.2.0/24"})
	reader.run(t, c, false, verifyCommand, "Policy app: The Lockstep copy", "own limits or addresses",
		"in: trust policy")
}

func TestCertificatesLogInAsInOpenBao(t *testing.T) {
	baoCommand(t)
	c := cluster.Start(t, cluster.Options{TLS: true})
	m, plain, secure := c.Manual(t, page), cluster.SpareAddress(t), cluster.SpareAddress(t)
	m.Run(`new() { n=$1; shift; openssl req -x509 -newkey ed25519 -nodes -keyout $n.key -out $n.pem "$@"; }
		leaf() { ca=$1; shift; new "$@" -CA $ca.pem -CAkey $ca.key -addext basicConstraints=CA:FALSE; }
		new ca -subj /CN=ca; new mesh -subj /CN=mesh; new server -subj /CN=s -addext subjectAltName=IP:127.0.0.1
		for i in 0 1 2 3 4 5; do leaf ca r$i -subj /CN=r$i-host; done
		leaf mesh r6 -subj /O=nameless -addext subjectAltName=URI:spiffe://mesh/a`)
	bao := side{"http://" + plain, "root"}
	config := m.Write("bao.hcl", fmt.Sprintf(`listener "tcp" {
		address = %q, tls_cert_file = "%s/server.pem", tls_key_file = "%[2]s/server.key" }`, secure, m.Dir))
	launchBao(t, func() bool { return bao.serves("secret/config") }, "server", "-dev", "-dev-no-store-token",
		"-dev-root-token-id=root", "-dev-listen-address="+plain, "-config="+config)
	bao.do(t, "PUT", "sys/auth/cert", object{"type": "cert"})
	ca := m.Run("cat ca.pem")
	for i := range 6 {
		bao.do(t, "PUT", fmt.Sprint("auth/cert/certs/r", i),
			object{"certificate": ca, "allowed_common_names": fmt.Sprintf("r%d-*", i)})
	}
	bao.do(t, "PUT", "auth/cert/certs/r6", object{"certificate": m.Run("cat mesh.pem")})
	bao.run(t, c, true, "cd "+m.Dir+"; "+moveCommand+" --draft a.sh && (. ./a.sh) && "+verifyCommand)
	logins := func(url, caFile string) string {
		return m.Run(`for i in r{0..6}; do for name in "" r0 r5 $i; do
			curl -s --cacert ` + caFile + ` --cert $i.pem --key $i.key -d "{\"name\":\"$name\"}" ` + url +
			`/v1/auth/cert/login; done; done | jq -r .auth.metadata.cert_name | xargs`)
	}
	there, here := logins("https://"+secure, "server.pem"), logins(c.Vault[0], c.CAFile)
	if there != here || strings.Count(there, "r") != 14 {
		t.Errorf("OpenBao: %s\nhere:    %s", there, here)
	}
	m.Run(`lockstep trust-anchor create first --ca-file ca.pem --map 'role=r0,cn=r3-h*'`)
	bao.do(t, "PUT", "auth/cert/certs/r7", object{"certificate": ca, "allowed_common_names": "r1-admin"})
	bao.run(t, c, false, verifyCommand, "r3 of auth/cert: A certificate that also matches the role r0",
		"r7 of auth/cert: A certificate that also matches the role r1", "in: trust anchor", "lists 4 differences")
}

func TestVerifyFindsThatCertificatesAreOff(t *testing.T) {
	s := newServer(t)
	s.answers["sys/auth"] = object{"off/": object{"type": "cert"}}
	s.answers["auth/off/certs/off"] = object{}
	s.run(t, false, verifyCommand, "] auth/off: Its logins need client_certificates")
}
