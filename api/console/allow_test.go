package console

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestAllowForms(t *testing.T) {
	s := newSite(t)
	s.newUser("shop", "")
	s.signInAs("admin", "*")
	key := s.send("/ui/keys/new", "do=create").Header().Get("Location")
	for page, right := range map[string]string{key + "/access": "decrypt", "/ui/secrets?prefix=kv/shop/": "read"} {
		for _, step := range []struct {
			form     string
			policies int
		}{{"do=allow", 0}, {"do=allow&to=" + right, 1}, {"do=disallow&to=" + right, 0}} {
			w := s.send(page, "who=shop&"+step.form)
			got := s.must(kms.OpListUserPolicies, &kms.IdentityRequest{Name: "shop"}).(*kms.ListInlinePoliciesAnswer)
			if len(got.PolicyNames) != step.policies {
				t.Errorf("%s, %s: status %d, policies %v", page, step.form, w.Code, got.PolicyNames)
			}
		}
	}
}
