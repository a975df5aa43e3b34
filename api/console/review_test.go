package console

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

func (s *site) shows(t *testing.T, address string, texts ...string) {
	t.Helper()
	w := s.send(address, "")
	for _, text := range texts {
		if w.Code != 200 || !strings.Contains(w.Body.String(), text) {
			t.Errorf("%s: status %d, want %q:\n%s", address, w.Code, text, w.Body)
		}
	}
}

func TestHomeIsOwnAccessWithoutTheListOfKeys(t *testing.T) {
	s := newSite(t)
	s.must(kms.OpCreateKey, &kms.CreateKeyRequest{})
	s.signInAs("lister", "kms:*")
	if to := s.send(homePath, "").Header().Get("Location"); to != "/ui/keys" {
		t.Errorf("a user who may list keys lands on %s", to)
	}
	s.signInAs("shop", "kms:Decrypt")
	s.shows(t, s.send(homePath, "").Header().Get("Location"), "What you may use", "Decrypt", "session")
	s.shows(t, reviewPath+"?who=user/lister", "not authorized")
}

func TestReviewPages(t *testing.T) {
	s := newSite(t)
	s.newUser("shop", "")
	s.signInAs("admin", "*")
	s.must(kms.OpCreateRole, &kms.CreateRoleRequest{Name: "jobs", ClaimTags: map[string]string{"job": "job_id"},
		AssumeRolePolicyDocument: `{"Statement":{"Effect":"Deny","Principal":"*","Action":"sts:*"}}`})
	s.shows(t, identityPage("role", "jobs"), "Claim tags", "job=job_id")
	s.must(kms.OpCreateGroup, &kms.CreateGroupRequest{Name: "team"})
	s.must(kms.OpAddUserToGroup, &kms.GroupMemberRequest{Name: "team", UserName: "shop"})
	s.send("/ui/secrets/secret?name=kv/a/db", "do=allow&who=group/team&to=read")
	s.shows(t, "/ui/access/check?may=read&with=kv/a/", "user/shop", ">conditional<")
	s.must(kms.OpSuspendAccess, &kms.AccessRequest{Name: "user/shop"})
	for _, address := range []string{"/ui/access", identityPage("user", "shop"), reviewPath + "?who=shop"} {
		s.shows(t, address, ">Suspended<")
	}
}
