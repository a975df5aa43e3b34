package vaultdraft

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

var shortTemplates = strings.NewReplacer("<", "{{identity.entity.aliases.own.", ">", "}}")

func templatedRole(d *Draft, kind, rules string) *Role {
	r := roleWith(d, shortTemplates.Replace(rules))
	r.method = &Method{Type: kind, Accessor: "own"}
	r.Config = RoleConfig{UserClaim: "/nomad_job_id", UserIsPointer: true, AliasSource: "serviceaccount_name",
		ClaimMappings: map[string]string{"nomad_namespace": "ns", "repository": "repo", "team": "team", "a": "x",
			"b": "X"}}
	return r
}

func TestTemplates(t *testing.T) {
	for _, c := range []struct{ kind, rules, tags, remark string }{
		{jwt, "old/<metadata.ns>/<name>/* read; old/* list", "alias.name:/nomad_job_id ns:nomad_namespace", ""},
		{jwt, "was/<name>/* read; was/<name>/a deny; was/admin/* deny", "alias.name:/nomad_job_id", ""},
		{kubernetes, "old/<name> read,list", "service_account_name:/kubernetes.io/serviceaccount/name " +
			"service_account_namespace:/kubernetes.io/namespace", ""},
		{jwt, "old/<name>* deny; old/ab* read", "alias.name:/nomad_job_id", "is refused in Lockstep wherever"},
		{jwt, "old/<metadata.team> read", "team:team", "login fails"},
		{jwt, "transit/sign/<name> update", "alias.name:/nomad_job_id", "ALSO applies to a key"},
		{jwt, "secret/data/<name>/* read", "alias.name:/nomad_job_id", "ALSO applies to Lockstep secrets"},
		{jwt, "old/<metadata.repo> read", "", "has a template"},
		{jwt, "old/<metadata.x> read", "", "has a template"},
		{jwt, "old/<name>/<id> read", "", "has a template"},
		{jwt, "<name>/a read", "", "has a template"},
		{jwt, "old/{{identity.entity.aliases.other.name}} read", "", "has a template"},
	} {
		d := newDraft()
		d.Mounts[0].OtherSecrets = []string{"a/b"}
		r := templatedRole(d, c.kind, c.rules)
		documents := parseAll(t, d.roleDocuments(r))
		if fmt.Sprint(r.ClaimTags) != "map["+c.tags+"]" || (documents == nil) != (c.tags == "") ||
			len(r.Review) != min(len(c.remark), 1) || !strings.Contains(fmt.Sprint(r.Review), c.remark) {
			t.Errorf("%s: %v, %q", c.rules, r.ClaimTags, r.Review)
		}
	}
}

// The draft is compared with policies whose templates were filled in as text, on the paths of all workloads.
func TestRandomTemplatesNeverAllowMore(t *testing.T) {
	random := rand.New(rand.NewPCG(2, 2))
	pick := func(all ...string) string { return all[random.IntN(len(all))] }
	name := func() string { return pick("a", "b", "ab", "aab") }
	for range 300 {
		var list []string
		for range 5 {
			list = append(list, "old/"+pick("", "a/", "+/", "<name>/")+pick("", "b/", "+/", "<metadata.ns>/")+
				pick("a", "+", "*", "a*", "ab*", "<name>", "<name>*", "a<metadata.ns>")+" "+
				pick("read", "list", "read,list", "deny"))
		}
		d, rules := newDraft(), strings.Join(list, ";")
		r := templatedRole(d, jwt, rules)
		documents := parseAll(t, d.roleDocuments(r))
		if strings.Contains(fmt.Sprint(r.Review), "would also allow") {
			t.Fatalf("%s: %q", rules, r.Review)
		}
		tr := drafter{Draft: d, areas: d.areas(), tags: map[string]string{"alias.name": name(), "ns": name()}}
		vault := newDraft()
		roleWith(vault, strings.NewReplacer("<name>", tr.tags["alias.name"], "<metadata.ns>", tr.tags["ns"]).
			Replace(rules))
		var blocks []rule
		for _, p := range vault.Policies {
			blocks = append(blocks, p.rules...)
		}
		blocks = combine(blocks)
		for range 100 {
			path := "old/" + pick("", name()+"/") + pick("", name()+"/") + name()
			for _, q := range []probe{{"read", path}, {"list", path + "/"}} {
				there := decidingRule(blocks, q.path).allows(q.capability)
				if here := tr.allowsHere(documents, tr.areas[1], q); here != there && (here || r.Review == nil) {
					t.Fatalf("%s with %v: %v is allowed here: %t", rules, tr.tags, q, here)
				}
			}
		}
	}
}
