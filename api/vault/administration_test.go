package vault

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestAdministrationNeverReadsAsAbsent(t *testing.T) {
	l := newLogins(t).appRole(kms.UpdateRoleRequest{})
	for command, paths := range map[string]string{
		"role": "auth/approle/role/ci auth/approle/role auth/team/k8s/role/ci auth/approle/role/ci/policies " +
			"auth/cert/certs/web auth/token/roles/ci",
		"auth-mount": "sys/auth sys/auth/approle sys/auth/approle/tune sys/mounts/auth/approle " +
			"sys/mounts/auth/approle/tune auth/kubernetes/config",
		"policy": "sys/policy sys/policy/ci sys/policies/acl sys/policies/acl/ci",
	} {
		for path := range strings.FieldsSeq(paths) {
			for _, method := range []string{"GET", "LIST", "PUT", "DELETE"} {
				r := l.send(method, path, "").is(400, "'lockstep "+command+"'")
				if strings.Contains(r.Body.String(), "engine") {
					t.Errorf("Terraform may take this for a missing mount: %s", r.Body)
				}
			}
		}
	}
	l.play(`
		GET auth/approle/role/ci/role-id => 200 ci-id
		GET auth/approle/role/other/role-id => 404
		GET sys/mounts/authors => 200
		GET sys/audit => 404 unsupported path
		GET identity/entity/name/ci => 404 unsupported path`)
}

func TestAVersion2PathWithoutDataIsCorrected(t *testing.T) {
	newCaller(t).play(`
		PUT sys/mounts/team/kv {"type":"kv-v2"} => 204
		GET secret/shop/db => 404 use the path secret/data/shop/db
		PUT team/kv/db {} => 404 use the path team/kv/data/db
		LIST secret/shop => 404 use the path secret/metadata/shop
		GET pki/ca => 404 supports only`)
}

func TestAChildOfAnAccessKeyKeepsItsIAMPermissionsHere(t *testing.T) {
	l := newLogins(t).appRole(kms.UpdateRoleRequest{})
	child := func(parent caller) caller {
		return l.withToken(parent.send("PUT", "auth/token/create", "{}").is(200).text("auth.client_token"))
	}
	id, secret, _ := strings.Cut(l.header.Get("X-Vault-Token"), ".")
	session := l.withToken(string(
		l.direct(kms.OpGetSessionToken, &kms.GetSessionTokenRequest{}).(*kms.SessionTokenAnswer).SessionToken))
	login := l.withToken(l.send("PUT", "auth/ci/login", `{"role_id":"`+id+`","secret_id":"`+secret+`"}`).is(200).
		text("auth.client_token"))
	for _, c := range []caller{child(l.caller), child(child(l.caller))} {
		c.get(ciPath+"role-id").is(200, "ci-id")
		c.secretID("")
		proof := servicetest.Bearer(kms.SensitiveString(c.header.Get("X-Vault-Token")))
		_, err := servicetest.DoWithProof(l.node, proof, kms.OpGetRole, &kms.IdentityRequest{Name: "ci"})
		servicetest.Want(t, "GetRole over REST", err, kms.CodeAccessDenied)
	}
	for _, c := range []caller{session, child(session), login, child(login), child(l.allowed("ann", "kms:ListKeys"))} {
		c.get(ciPath + "role-id").is(403)
	}
}
