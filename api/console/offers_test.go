package console

import (
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// Each permission brings its own control, and no other permission does.
func TestPagesOfferWhatMaySucceed(t *testing.T) {
	controls := map[string][2]string{
		"kms:RotateKeyOnDemand":    {"", `value="rotate"`},
		"kms:UpdateKeyDescription": {"", `value="describe"`},
		"kms:CreateAlias":          {"", `value="alias"`},
		"kms:TagResource":          {"", `value="tag"`},
		"kms:GetKeyPolicy":         {"", ">Key policy<"},
		"kms:DisableKey":           {"/retire", `value="disable"`},
		"kms:ScheduleKeyDeletion":  {"/retire", `value="delete"`},
		"kms:CreateGrant":          {"/grants", `value="grant"`},
		"kms:Encrypt":              {"/try", `value="Encrypt"`},
		"kms:Decrypt":              {"/try", `value="Decrypt"`},
		"cloudtrail:LookupEvents":  {"", ">Audit log<"},
	}
	for allowed := range controls {
		s := newSite(t)
		page := keyPageIn("us-east-1", s.CreateKey(s.root))
		s.signInAs("ann", "kms:DescribeKey "+allowed)
		for action, c := range controls {
			if offered := has(s.send(page+c[0], ""), c[1]); offered != (action == allowed) {
				t.Errorf("with %s, the control for %s is offered: %v", allowed, action, offered)
			}
		}
	}
}

func TestAManagedKeyOffersOnlyWhatWorks(t *testing.T) {
	s := newSecretSite(t, 1)
	managed := s.must(kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: "alias/aws/kv"}).(*kms.KeyAnswer).Key
	page := keyPage(managed.ARN)

	var buttons []string
	for _, tab := range []string{"", "/policy", "/grants", "/access", "/try", "/retire"} {
		w := s.send(page+tab, "")
		if !has(w, "This is a managed key") || has(w, "Edit the policy") || has(w, "Disable or delete<") ||
			has(w, "edit the <a") {
			t.Errorf("%q: want the key called managed, and no link to change it: %s", tab, w.Body)
		}
		for _, m := range regexp.MustCompile(`name="do" value="(\w+)"`).FindAllStringSubmatch(w.Body.String(), -1) {
			if m[1] != "out" {
				buttons = append(buttons, m[1])
			}
		}
	}
	if want := []string{"rotate", "allow", "disallow", "Encrypt", "Decrypt"}; !slices.Equal(buttons, want) {
		t.Errorf("got the buttons %q, want %q", buttons, want)
	}

	s.must(kms.OpCreateUser, &kms.CreateUserRequest{Name: "u"})
	for _, form := range []string{"do=rotate", "do=allow&who=u&to=encrypt", "do=disallow&who=u&to=encrypt"} {
		if w := s.send(page, form); w.Code != 303 {
			t.Errorf("%s: got status %d, want 303", form, w.Code)
		}
	}
	if has(s.send(keyPageIn("us-east-1", s.CreateKey(s.root)), ""), "anaged") {
		t.Error("a customer's key is called managed")
	}
}

func TestAManagedKeyIsCreatedBeforeItsFirstUse(t *testing.T) {
	k := &kms.KeyMetadata{CreatedAt: time.Unix(2, 0), LastUse: &kms.UseEntry{At: time.Unix(1, 0)}}
	if got := keyTimeline(k, nil, nil, nil)[0].What; got != "Created" {
		t.Errorf("the timeline begins with %q, want Created", got)
	}
}

func TestNamesThatCannotBeOpenedAreNoLinks(t *testing.T) {
	s := newSite(t)
	s.must(kms.OpPutSecret, &kms.PutSecretRequest{Name: "kv/db", Value: []byte("{}")})
	s.signInAs("ann", "kv:ListSecrets")
	if w := s.send("/ui/secrets?prefix=kv/", ""); !has(w, ">db<") || has(w, "/ui/secrets/secret") {
		t.Error(w.Body)
	}
}
