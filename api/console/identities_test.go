package console

import (
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// newUser creates a user who may do the given actions, which are separated by spaces.
func (s *site) newUser(name, actions string) servicetest.Credentials {
	s.must(kms.OpCreateUser, &kms.CreateUserRequest{Name: name})
	if actions != "" {
		s.must(kms.OpPutUserPolicy, &kms.PutInlinePolicyRequest{Name: name, PolicyName: "own",
			PolicyDocument: servicetest.Permit(actions, "*")})
	}
	a := s.must(kms.OpCreateAccessKey, &kms.IdentityRequest{Name: name}).(*kms.AccessKeyAnswer)
	return servicetest.Credentials{AccessKeyID: a.AccessKey.AccessKeyID, Secret: string(a.SecretAccessKey)}
}

func (s *site) signInAs(name, actions string) servicetest.Credentials {
	who := s.newUser(name, actions)
	s.send(signInPath, url.Values{"id": {who.AccessKeyID}, "secret": {who.Secret}}.Encode())
	return who
}

func (s *site) works(who servicetest.Credentials) bool {
	_, err := s.Do(who, kms.OpGetCallerIdentity, &kms.Empty{})
	return err == nil
}

func TestAnAccessKeyIsMadeOnceAndShownOnce(t *testing.T) {
	s := newSite(t).signIn()
	s.newUser("u", "")
	page, codes := identityPage("user", "u"), regexp.MustCompile(`id="new-\w+"><div class="copy"><code>(.*?)<`)
	create := func() (who servicetest.Credentials) {
		w := s.send(page, "do=create-key&once=1")
		if m := codes.FindAllStringSubmatch(w.Body.String(), 2); m != nil {
			who = servicetest.Credentials{AccessKeyID: m[0][1], Secret: strings.ReplaceAll(m[1][1], "&#43;", "+")}
		}
		return who
	}
	first := create()
	delete(s.cookies, shownCookie.name) // After a double click, the browser has seen no response yet.
	if second := create(); !s.works(first) || second != first {
		t.Fatalf("a double click gives %q and %q", first.AccessKeyID, second.AccessKeyID)
	}
	if third := create(); third.Secret != "" || !has(s.send(page, ""), "not shown again") {
		t.Error("a form that is sent again shows the secret again")
	}
	if s.send(page, "do=delete-key&what="+first.AccessKeyID); s.works(first) {
		t.Error("a deleted access key works")
	}
}

func TestDeletingAUser(t *testing.T) {
	s := newSite(t).signIn()
	u := s.newUser("u", "kms:Encrypt")
	s.must(kms.OpCreateAccessKey, &kms.IdentityRequest{Name: "u"})
	s.must(kms.OpCreatePolicy, &kms.CreatePolicyRequest{Name: "p", PolicyDocument: identityExample})
	s.must(kms.OpCreateGroup, &kms.CreateGroupRequest{Name: "g"})
	s.send(identityPage("user", "u"), "do=attach&what=p")
	s.send(identityPage("user", "u"), "do=join&what=g")
	page := func(kind, name string) string { return link("/ui/access/delete", "kind", kind, "name", name) }
	form := func(name string) string {
		a := s.must(kms.OpGetUser, &kms.IdentityRequest{Name: name}).(*kms.UserAnswer)
		return "once=1&sure=" + name + "&was=" + a.User.ID
	}
	refused := func(why, address, form string) {
		t.Helper()
		before := s.Counts().Proposals
		if w := s.send(address, form); !has(w, why) || s.Counts().Proposals != before {
			t.Errorf("%q: status %d, or something has changed", why, w.Code)
		}
	}
	confirmed := form("u")
	refused("type u to confirm", page("user", "u"), strings.Replace(confirmed, "sure=u", "sure=v", 1))
	refused("has members", page("group", "g"), "sure=g")
	s.signInAs("helper", "iam:Get* iam:List* iam:DeleteAccessKey")
	refused("iam:DeleteUser", page("user", "u"), confirmed)
	s.signInAs("admin", "iam:*")
	refused("signed in as this user", page("user", "admin"), form("admin"))
	for range 2 {
		if w := s.send(page("user", "u"), confirmed); w.Code != 303 || s.works(u) ||
			s.send(identityPage("user", "u"), "").Code != 404 {
			t.Errorf("status %d: %s", w.Code, w.Body)
		}
	}
	s.newUser("u", "")
	refused("the name now belongs to another user", page("user", "u"), confirmed)
}

func TestEditorShowsARefusedPolicyAsAnError(t *testing.T) {
	s := newSite(t).signIn()
	document := servicetest.Policy(
		servicetest.AllowTo(servicetest.Operator, "kms:*", `{"DateLessThan":{"aws:CurrentTime":20991231}}`))
	page := s.send("/ui/access/edit?of=key&name=any", "document="+url.QueryEscape(string(document))).Body.String()
	_, findings, _ := strings.Cut(page, `id="lint"`)
	findings, _, _ = strings.Cut(findings, "</div>")
	if !strings.Contains(findings, "note bad") ||
		!strings.Contains(findings, "20991231") {
		t.Errorf("got %q, want the fault as an error:\n%s", findings, page)
	}
}
