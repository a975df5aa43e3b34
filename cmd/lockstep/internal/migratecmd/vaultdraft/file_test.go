package vaultdraft

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/auth/policy"
)

func newFileDraft() *Draft {
	return &Draft{Partition: "aws", Account: "111122223333", Region: "us-east-1", Mounts: []Mount{
		{Path: "old", Engine: KVVersion1}, {Path: "team/kv", Engine: KV}, {Path: "transit", Engine: Transit}}}
}

// fileOf returns a policy that has a block for each "PATH CAPABILITIES [MEMBER]" in a list with semicolons.
func fileOf(rules string) (source string) {
	d := newDraft()
	roleWith(d, rules)
	for _, p := range d.Policies {
		source += p.source + "\n"
	}
	return source
}

func TestIsPolicy(t *testing.T) {
	for text, want := range map[string]bool{
		"# \"Version\": 2\npath \"a\" {}": true, "# a\rpath \"a\" {}": true,
		`/* a */ path "a" {`: true, `{"name": "a", "path": {`: true,
		`{"Version": "2012-10-17", "path": "/"}`: false, `{"Statment": [{"vault:Path": "a"}]}`: false, "{": false,
		"Version: 2012-10-17\npath: a": false, "// the path \"a\"\n{}": false,
	} {
		if IsPolicy(text) != want {
			t.Errorf("%q: want %t", text, want)
		}
	}
}

func TestTranslateFile(t *testing.T) {
	for _, c := range []struct{ rules, mounts, allowed, refused, remark string }{
		{"secret/* read; secret/data/a deny", "secret", "read:secret/data/b", "read:secret/data/a", ""},
		{"+/data/* read; shop/data/a update", "old shop", "read:shop/data/b", "read:kv/data/a", "applies only to"},
		{"team/kv/metadata list; sys/leases/revoke update; auth/token/renew-self update", "team/kv",
			"list:team/kv/metadata/", "", ""},
		{"database/data/* read", "database", "read:database/data/a", "", ""},
		{"old/a read; pki_int/* read", "old", "", "read:pki_int/data/a", "read on pki_int/* is left out"},
		{"old/a read; database/creds/a read", "old", "", "", "read on database/creds/a is left out"},
		{"old/a read; cubbyhole/* read", "old", "", "", "read on cubbyhole/* is left out"},
		{"old/a read; secret/shop/* read", "old", "", "read:secret/data/shop/a", "secret/ as KV version 2"},
		{"secret/* read; secret/admin/* deny", "secret", "", "", "deny on secret/admin/* has NO EFFECT"},
		{"team/* read; team/kv/data/a deny", "team/kv team", "read:team/data/a read:team/kv/data/b",
			"read:team/data/kv/a read:team/subkeys/kv/a read:team/kv/data/a", "team/kv/ as a folder of team/"},
		{"team/+/* list,update", "team/kv team", "list:team/metadata/ update:team/data/kv update:team/data/kv2/a",
			"list:team/metadata/kv/ update:team/destroy/kv/a", "team/kv/ as a folder of team/"},
		{"team/data/app/* read", "team", "read:team/data/app/a", "read:team/data/kv/a", ""},
		{"team/kv/data/* read; team/kv/* deny", "team/kv", "", "", "ALLOWED in Lockstep only on team/kv/config, which"},
		{"old/a read; transit/* deny", "old", "", "", "update on transit/* is ALLOWED"},
		{"old/a read; sys/leases/* deny", "old", "", "", "update on sys/leases/* is ALLOWED"},
		{`old/a read; auth/token/create update required_parameters=["ttl"]`, "old", "", "", "create is ALLOWED"},
		{"old/a read; auth/token/create deny", "old", "", "", "update on auth/token/create is ALLOWED"},
		{`old/* update; old/a update required_parameters=["b"]`, "old", "", "update:old/a", "required_parameters"},
		{"transit/sign/* update; transit/sign/ca deny", "transit", "update:transit/sign/ca-v2",
			"update:transit/sign/ca", ""},
	} {
		d := newFileDraft()
		got, err := d.TranslateFile(fileOf(c.rules))
		if err != nil {
			t.Fatalf("%s: %v", c.rules, err)
		}
		var mounts []string
		for _, m := range got.Mounts {
			mounts = append(mounts, m.Path)
		}
		if strings.Join(mounts, " ") != c.mounts || len(got.Remarks) != min(len(c.remark), 1) ||
			!strings.Contains(strings.Join(got.Remarks, ""), c.remark) ||
			strings.Contains(got.Document, "Deny") != strings.Contains(c.rules, "deny") {
			t.Errorf("%s: %+v", c.rules, got)
		}

		document, err := policy.Parse(policy.IdentityPolicy, got.Document)
		if err != nil {
			t.Fatal(err)
		}
		d.Mounts = append(d.Mounts, Mount{Path: "kv", Engine: KV}, Mount{Path: "pki_int", Engine: KV},
			Mount{Path: "team", Engine: KV})
		tr := drafter{Draft: d, areas: d.areas()}
		for want, requests := range map[bool]string{true: c.allowed, false: c.refused} {
			for request := range strings.FieldsSeq(requests) {
				capability, path, _ := strings.Cut(request, ":")
				i := slices.IndexFunc(tr.areas, func(a area) bool { return strings.HasPrefix(path, a.Path) })
				if tr.allowsHere([]*policy.Document{document}, tr.areas[i], probe{capability, path}) != want {
					t.Errorf("%s: %s is allowed: %t", c.rules, request, !want)
				}
			}
		}
	}
}

func TestDenialLimitsOtherPolicies(t *testing.T) {
	for _, c := range []struct{ denying, allowed, refused string }{
		{"secret/data/prod/* deny", "read:secret/data/dev/a read:secret/metadata/prod/a",
			"read:secret/data/prod/a create:secret/data/prod/a update:secret/data/prod/a/b"},
		{"secret/data/prod/* deny; secret/data/prod/public/* read; secret/data/prod/public/key deny",
			"read:secret/data/prod/public/a",
			"update:secret/data/prod/public/a read:secret/data/prod/public/key read:secret/data/prod/a"},
		{"+/+/prod/* deny", "read:secret/data/dev/prod/a", "read:secret/data/prod/a list:secret/metadata/prod/"},
		{"secret/metadata/prod deny", "list:secret/metadata/dev/", "list:secret/metadata/prod/"},
	} {
		file, migration := newFileDraft(), newFileDraft()
		migration.Mounts = append(migration.Mounts, Mount{Path: "secret", Engine: KV})
		var translated, drafted []*policy.Document
		for _, rules := range []string{c.denying, "secret/* create,read,update,list"} {
			got, err := file.TranslateFile(fileOf(rules))
			if err != nil {
				t.Fatalf("%s: %v", rules, err)
			}
			document, _ := policy.Parse(policy.IdentityPolicy, got.Document)
			translated = append(translated, document)

			blocks, _ := parseRules(fileOf(rules))
			documents, _ := migration.translate(blocks, nil, false)
			drafted = append(drafted, parseAll(t, documents)...)
		}

		tr := drafter{Draft: migration, areas: migration.areas()}
		secret := tr.areas[len(migration.Mounts)-1]
		for want, requests := range map[bool]string{true: c.allowed, false: c.refused} {
			for request := range strings.FieldsSeq(requests) {
				capability, path, _ := strings.Cut(request, ":")
				q := probe{capability, path}
				byFiles, byDrafts := tr.allowsHere(translated, secret, q), tr.allowsHere(drafted, secret, q)
				if byFiles != want || byDrafts != want {
					t.Errorf("%s: %s: files allow it: %t, drafts: %t, want %t", c.denying, request, byFiles, byDrafts,
						want)
				}
			}
		}
	}
}

func TestDraftedDenialKeepsItsExceptions(t *testing.T) {
	long := "secret/data/" + strings.Repeat("x", 70)
	for rules, path := range map[string]string{
		"was/* deny; was/pub/* read":                             "was/pub/a",
		"secret/* deny;" + repeated(91, "secret/data/%s%d read"): long + "90",
	} {
		d := newDraft()
		blocks, _ := parseRules(fileOf(rules))
		documents, remarks := d.translate(blocks, nil, false)
		tr := drafter{Draft: d, areas: d.areas()}
		i := slices.IndexFunc(tr.areas, func(a area) bool { return strings.HasPrefix(path, a.Path) })
		if !tr.allowsHere(parseAll(t, documents), tr.areas[i], probe{"read", path}) {
			t.Errorf("%.40s: %s is refused: %.300q", rules, path, remarks)
		}
	}
}

func TestFileOmitsAnOuterMountWhoseExceptionsDoNotFit(t *testing.T) {
	d := newFileDraft()
	for i := range 200 {
		d.Mounts = append(d.Mounts, Mount{Path: fmt.Sprint("team/kv", i), Engine: KV})
	}

	got, err := d.TranslateFile(fileOf("team/* read"))
	if err != nil || len(got.Mounts) != 201 || !strings.Contains(strings.Join(got.Remarks, ""), "team/ are LEFT OUT") {
		t.Errorf("got %+v, %v, want a translation for the 201 nested mounts", got, err)
	}
}

func TestFileSaysThatAnOuterMountIsLeftOutForLength(t *testing.T) {
	long := fileOf(repeated(91, "prod/data/%s%d read"))
	for _, engine := range []Engine{KV, Transit} {
		d := newFileDraft()
		d.Mounts = []Mount{{Path: "prod/mysql", Engine: engine}}
		got, err := d.TranslateFile(long + fileOf("other/data/a read"))
		if err != nil {
			t.Errorf("%s: got %v, want a translation", engine, err)
		} else if len(got.Remarks) != 1 || !strings.Contains(got.Remarks[0], "prod/ are LEFT OUT, since the policy") {
			t.Errorf("%s: got %.300s, want one remark on the length", engine, fmt.Sprint(got.Remarks))
		}

		if _, err := d.TranslateFile(long); !errors.Is(err, errTooLong) {
			t.Errorf("%s, with nothing left: got %.300v, want %v", engine, err, errTooLong)
		}
	}
}

func TestFileFormsAgree(t *testing.T) {
	want, err := newFileDraft().TranslateFile(fileOf("old/* read; old/a deny"))
	if err != nil {
		t.Fatal(err)
	}
	for _, source := range []string{
		`{"path": {"old/*": {"capabilities": ["read"]}, "old/a": {"capabilities": ["deny"]}}}`,
		`{"path": [{"old/*": {"capabilities": ["read"]}}, {"old/a": {"policy": "deny"}}]}`,
		"path \"old/*\" { capabilities = [\"read\"] }\r# except\rpath \"old/a\" { capabilities = [\"deny\"] }\r",
	} {
		got, err := newFileDraft().TranslateFile(source)
		if !IsPolicy(source) || err != nil || got.Document != want.Document {
			t.Errorf("%q: %+v, %v", source, got, err)
		}
	}
}

func TestFileIsRefused(t *testing.T) {
	broad := fileOf("old/* read")
	for source, want := range map[string]string{
		broad + fileOf("old/a Deny"):                          `unknown capability "Deny"`,
		broad + `path "old/a" { policy = "denied" }`:          `unknown setting "policy = denied"`,
		broad + `path "old/a" { capabilites = ["deny"] }`:     `unknown setting "capabilites"`,
		broad + `paht "old/a" { capabilities = ["deny"] }`:    `"paht" where "path"`,
		broad + fileOf("old/+* deny"):                         "contains +*",
		broad + `path "old/a" { capabilities = ["deny"]`:      "not a valid Vault policy",
		`{"path": {"old/*": {"capabilities": ["read"]}}`:      "not a valid Vault policy",
		broad + fileOf("old/{{identity.entity.name}} deny"):   "has a template",
		fileOf(repeated(91, "secret/data/%s%d read")):         "more than one managed policy",
		fileOf("auth/token/renew-self update"):                "grants nothing",
		fileOf("secret/prod/* deny"):                          "has NO EFFECT",
		fileOf("team/data/kv/* read"):                         "does not cover the nested mount",
		fileOf("pki/* read,update; database/creds/shop read"): "pki/* is left out",
		strings.Repeat(`path "a" {`, maxPolicyBrackets+1):     "too large",
	} {
		if got, err := newFileDraft().TranslateFile(source); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.200s: want %s: %+v, %v", source, want, got, err)
		}
	}
}

func FuzzFile(f *testing.F) {
	f.Add(fileOf("secret/+/a* read; * update; pki/data/a deny"))
	f.Add(`{"path": {"transit/keys/a": {"capabilities": ["read"], "allowed_parameters": {"a": []}}}}`)
	f.Fuzz(func(t *testing.T, source string) {
		if _, err := newFileDraft().TranslateFile(source); strings.Contains(fmt.Sprint(err), "would also allow") {
			t.Error(err)
		}
	})
}
