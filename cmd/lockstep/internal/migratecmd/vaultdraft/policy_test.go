package vaultdraft

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/auth/vocabulary"
)

// roleWith returns a role that has a policy for each "PATH CAPABILITIES [MEMBER]" in a list with semicolons.
func roleWith(d *Draft, rules string) *Role {
	r := &Role{}
	for i, rule := range strings.Split(rules, ";") {
		f := append(strings.Fields(rule), "")
		r.Policies = append(r.Policies, fmt.Sprint(i))
		d.AddPolicy(fmt.Sprint(i), fmt.Sprintf("path %q { capabilities = [\"%s\"]\n%s }", f[0],
			strings.ReplaceAll(f[1], ",", `","`), f[2]))
	}
	return r
}

func parseAll(t *testing.T, documents []*Document) (parsed []*policy.Document) {
	for _, document := range documents {
		p, err := policy.Parse(policy.IdentityPolicy, compact(document))
		if warnings := policy.Lint(p, vocabulary.All()); err != nil || warnings != nil || len(p.Text()) > 6144 {
			t.Fatalf("%v %v: %s", err, warnings, compact(document))
		}
		parsed = append(parsed, p)
	}
	return parsed
}

func repeated(n int, format string) string {
	var all []string
	for i := range n {
		all = append(all, fmt.Sprintf(format, strings.Repeat("x", 70), i))
	}
	return strings.Join(all, ";")
}

func TestRights(t *testing.T) {
	long := "secret/data/" + strings.Repeat("x", 70)
	for _, c := range []struct{ rules, allowed, refused, remark string }{
		{"secret/* create", "create:secret/data/a", "update:secret/data/a update:secret/destroy/a", ""},
		{"transit/* create", "create:transit/encrypt/a", "update:transit/decrypt/a", ""},
		{"team/pay/encrypt/a create,update", "update:team/pay/encrypt/a", "create:team/pay/encrypt/a", ""},
		{`secret/* read policy="write"`, "update:secret/data/a", "patch:secret/data/a", ""},
		{"secret/* read,update; secret/data/a/* read; secret/data/a/b update",
			"update:secret/data/b read:secret/data/a/c update:secret/data/a/b",
			"update:secret/data/a/c read:secret/data/a/b", ""},
		{"old/a read; /old/a update; old/b deny; old/b read", "read:old/a update:old/a", "read:old/b", ""},
		{"old/a? read; old/*/b read", "read:old/a? read:old/*/b", "read:old/ab read:old/a/b", ""},
		{"old/+/b/* read", "read:old/a/b/c read:old/a/b/b/c", "read:old/a/a/b/c", ""},
		{"old/+/b deny; old/a* read; old/* read", "read:old/a/b read:old/c/c/b", "read:old/c/b", ""},
		{"old/+/+ read; old/+/b deny; old/+/c* deny", "read:old/a/c", "read:old/a/b", ""},
		{"old/a/* list; old/a read; old/b list; old list", "list:old/a/b/ list:old/b/ list:old/", "list:old/a/", ""},
		{"was/* read,list; was/a deny", "read:was/b list:was/", "read:was/a list:was/a/", ""},
		{"secret/a read; auth/token/renew-self update; sys/tools/random update", "update:sys/tools/random",
			"read:secret/data/a", ""},
		{"transit/* update; transit/decrypt/pay deny", "update:transit/random", "update:transit/decrypt/pay", ""},
		{repeated(91, "secret/data/%s%d read"), "read:" + long + "0 read:" + long + "90", "read:" + long + "91", ""},
		{"secret/* read;" + repeated(91, "secret/data/%s%d deny"), "read:" + long + "91",
			"read:" + long + "0 read:" + long + "90", ""},

		{"old/* read;" + repeated(160, "old/%s%[1]s%[1]s%[1]s%[1]s%[1]s%d deny"), "", "read:old/a",
			"read on old/* is refused in Lockstep, wholly or in part"},
		{`old/* update; old/a update required_parameters=["b"]; old/a update`, "update:old/b", "update:old/a",
			"update on old/a is refused in Lockstep, since it has required_parameters"},
		{"old/* read; old/b/c read; old/{{identity.entity.name}}/* deny", "read:old/a read:old/b/c", "read:old/a/b",
			"read on old/* is refused in Lockstep wherever old/{{"},
		{"old/a/* update; old/{{identity.entity.name}}/* read", "update:old/a/b", "read:old/a/b", "has a template"},
		{"transit/sign/* update; transit/sign/ca deny", "update:transit/sign/ca-v1 update:transit/sign/ca-vpn",
			"update:transit/sign/ca-v2 update:transit/sign/ca-v31", "can copy the key ca"},
		{"transit/hmac/pay-* update", "update:transit/hmac/pay-a", "update:transit/hmac/pay-hmac",
			"update on transit/hmac/pay-hmac is refused"},
		{"transit/sign/ca-v7 update", "", "update:transit/sign/ca-v7", "can copy the key ca"},
		{"transit/* update; transit/sign/later deny", "", "update:transit/sign/later-v1", "can copy the key later"},
		{"team/pay/decrypt/* update", "", "", "update on team/pay/decrypt/* ALSO applies to Lockstep keys"},
		{"transit/export/* read", "", "", "read on transit/export/* has no equivalent"},
		{"pki/issue/a update", "", "", "update on pki/issue/a has no equivalent"},
		{"auth/ci/role/+/secret-id update", "update:auth/ci/role/a/secret-id",
			"update:auth/ci/role/a/custom-secret-id", ""},
		{"auth/ci/* update", "update:auth/ci/role/a/secret-id", "", "does not manage the roles"},
		{"auth/token/revoke-accessor update", "update:auth/token/revoke-accessor", "update:auth/token/revoke", ""},
		{"auth/token/* update; auth/token/renew deny", "update:auth/token/lookup", "update:auth/token/renew",
			"does not cover token roles"},
		{"auth/token/accessors list,sudo", "", "", "listing accessors"},
		{"auth/token/create deny", "", "", "update on auth/token/create is ALLOWED"},
		{"secret/config deny", "", "", "read on secret/config is ALLOWED"},
		{"+/data/a read", "read:secret/data/a read:old/data/a", "", "drafted only for"},
	} {
		d := newDraft()
		d.Methods = []*Method{{Path: "ci", Type: appRole}}
		r, tr := roleWith(d, c.rules), drafter{Draft: d, areas: d.areas()}
		documents := parseAll(t, d.roleDocuments(r))
		for want, requests := range map[bool]string{true: c.allowed, false: c.refused} {
			for request := range strings.FieldsSeq(requests) {
				capability, path, _ := strings.Cut(request, ":")
				i := slices.IndexFunc(tr.areas, func(a area) bool { return strings.HasPrefix(path, a.Path) })
				if tr.allowsHere(documents, tr.areas[i], probe{capability, path}) != want {
					t.Errorf("%.200s: %s is allowed: %t", c.rules, request, !want)
				}
			}
		}
		if len(r.Review) != min(len(c.remark), 1) || !strings.Contains(strings.Join(r.Review, ""), c.remark) {
			t.Errorf("%.200s: the remarks are %q", c.rules, r.Review)
		}
	}
}

func TestUnreadablePolicyLeavesNoRights(t *testing.T) {
	d := newDraft()
	d.AddPolicy("broken", `path "old/a" {`)
	d.AddUnreadablePolicy("hidden", errors.New("permission denied"))
	for _, name := range []string{"broken", "hidden"} {
		r := roleWith(d, "old/* read")
		if r.Policies = append(r.Policies, name); d.roleDocuments(r) != nil || r.Review == nil {
			t.Errorf("with %s, the role has rights or no remark: %q", name, r.Review)
		}
	}
}

func TestRightsStayInTheirMounts(t *testing.T) {
	d := newDraft()
	documents := parseAll(t, d.roleDocuments(roleWith(d, "* read; old/a deny")))
	// The cluster has a mount that Vault lacks, and has two mounts in the other version of KV.
	d.Mounts = []Mount{{Path: "kv", Engine: KV}, {Path: "old", Engine: KVVersion1, IsVersion2Here: true}, d.Mounts[0],
		{Path: "secret", Engine: KVVersion1}}
	tr := drafter{Draft: d, areas: d.areas()}
	for i, path := range []string{"kv/data/a", "old/a", "secret/data/a", "secret/a"} {
		if got := tr.allowsHere(documents, tr.areas[i], probe{"read", path}); got != (i == 2) {
			t.Errorf("%s is allowed: %t", path, got)
		}
	}
}

func TestRightsStayInTheirRegion(t *testing.T) {
	d := newDraft()
	documents := parseAll(t, d.roleDocuments(roleWith(d, "secret/* read,update")))
	for region, want := range map[string]bool{d.Region: true, "eu-west-1": false} {
		d.Region = region
		tr := drafter{Draft: d, areas: d.areas()}
		if tr.allowsHere(documents, tr.areas[0], probe{"read", "secret/data/a"}) != want {
			t.Errorf("allowed in %s: %t", region, !want)
		}
	}
}

func TestOtherSecretsAreRemarkedOn(t *testing.T) {
	for rules, want := range map[string]bool{"secret/data/* read": true, "old/+/b update": true, "old/a list": true,
		"secret/destroy/a/b update": true, "old/* read; old/a/* deny": false, "old/b* read; old/* create": false} {
		d := newDraft()
		d.Mounts[0].OtherSecrets = []string{"a/b"}
		d.Mounts[1].OtherSecrets = []string{"a/b"}
		r := roleWith(d, rules)
		if d.roleDocuments(r); strings.Contains(fmt.Sprint(r.Review), "ALSO applies to Lockstep secrets") != want {
			t.Errorf("%s: %q", rules, r.Review)
		}
	}
}

func TestCheckFindsWrongDrafts(t *testing.T) {
	for _, c := range []struct{ rules, drafted, remark string }{
		{"old/a create", "old/a create,update", "also allow update on old/a."},
		{"old/* read; old/a/* list", "old/* read; old/a/* list,read", "also allow read on old/a/"},
		{"old/+ read", "old/* read", "also allow read on old/NAME/"},
		{"old/a read", "old/a* read", "also allow read on old/a/_"},
		{"old/a/+ deny; old/+/b read", "old/+/b read", "also allow read on old/a/b"},
		{"old/a read,list", "old/a read", "list on old/a is refused"},
	} {
		d, wrong, found := newDraft(), newDraft(), newDifferences()
		roleWith(d, c.rules)
		var blocks []rule
		for _, p := range d.Policies {
			blocks = append(blocks, p.rules...)
		}
		documents := wrong.roleDocuments(roleWith(wrong, c.drafted))
		usable := (&drafter{Draft: d, areas: d.areas()}).check(combine(blocks), documents, found)
		if got := strings.Join(found.remarks(), " "); !strings.Contains(got, c.remark) ||
			usable == strings.Contains(c.remark, "also allow") {
			t.Errorf("%s: usable %t, %s", c.rules, usable, got)
		}
	}
}

func TestPlainRulesNeedNoRemark(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	pick := func(all ...string) string { return all[random.IntN(len(all))] }
	for range 200 {
		var rules []string
		for range 6 {
			rules = append(rules, "old/"+pick("", "a/", "+/")+pick("", "b/", "+/")+pick("", "a", "b", "+", "*", "a*")+
				" "+pick("read", "list", "read,list", "update", "deny"))
		}
		d := newDraft()
		r := roleWith(d, strings.Join(rules, ";"))
		if d.roleDocuments(r); r.Review != nil {
			t.Fatalf("%q: %q", rules, r.Review)
		}
	}
}
