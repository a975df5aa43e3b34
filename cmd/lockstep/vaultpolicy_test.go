package main

import (
	"fmt"
	"strings"
	"testing"

	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestVaultPolicyFile(t *testing.T) {
	root := newRoot(t)
	root.does("mount enable old --type kv --kv-version 1", "secret put other/a A=1", "user create shop")
	const rules = `path "+/*" { capabilities = ["read"] }
		path "secret/data/admin" { capabilities = ["deny"] }
		path "pki/issue/shop" { capabilities = ["update"] }`
	for _, line := range []string{"policy create shop", "policy version create shop --set-default"} {
		status, _, said := lockstep(t, root.env, rules, strings.Fields(line)...)
		said = strings.Join(strings.Fields(said), " ")
		for _, want := range []string{"old/ (KV version 1)", "secret/ (not enabled, so taken for KV version 2)",
			"only to the Vault API", "again with 'lockstep policy version create POLICY FILE --set-default'",
			"update on pki/issue/shop is left out", "denial of secret/data/admin overrides"} {
			if status != 0 || !strings.Contains(said, want) {
				t.Errorf("%s: status %d, want %q: %s", line, status, want, said)
			}
		}
	}
	if document := root.does("policy version get shop"); !strings.Contains(document, "old/*") ||
		strings.Contains(document, "other/") || strings.Contains(document, "pki") {
		t.Error(document)
	}

	root.piping(`path "pki/*" { capabilities = ["read"] }`).gets(1, "policy create none", "nothing was stored")
	root.gets(1, "policy get none", "not_found")
	root.piping(`{"Version": "2012-10-17", "Statement": `).gets(1, "policy create none", "malformed_policy")
	root.piping(rules).gets(1, "user policy put shop inline", "lockstep policy create NAME FILE")
	root.piping(rules).gets(1, "policy lint", "lockstep policy create NAME FILE")
}

// translates runs a command on a Vault policy with one rule for each "PATH CAPABILITY", and returns its remarks.
func (p person) translates(status int, line string, rules ...string) string {
	p.t.Helper()
	var file strings.Builder
	for _, rule := range rules {
		path, capability, _ := strings.Cut(rule, " ")
		fmt.Fprintf(&file, "path %q { capabilities = [%q] }\n", path, capability)
	}

	got, _, said := lockstep(p.t, p.env, file.String(), strings.Fields(line)...)
	if got != status {
		p.t.Errorf("%s of %v: status %d, want %d: %s", line, rules, got, status, said)
	}
	return strings.Join(strings.Fields(said), " ")
}

func TestVaultPolicyWarnsOfKeysInTheDefaultTransitMount(t *testing.T) {
	root := newRoot(t)
	root.does("mount enable spire --type transit", "secret put kv/a A=1", "key create --alias transit:spire:own")
	for _, alias := range []string{"ca", "db", "release/linux", "web"} {
		root.does("key create --alias " + alias)
	}
	const advice = "'lockstep mount enable PATH --type transit'"
	for i, c := range []struct{ rules, want string }{
		{"transit/* update", "transit/* reaches ca, db, release.linux and more."},
		{"transit/sign/* update;transit/sign/ca* deny", "transit/sign/* reaches db, release.linux, web."},
		{"+/keys/+ delete;transit/keys/ca read", "+/keys/+ reaches db, release.linux, web."},
		{"transit/sign/rel* update;transit/sign/ca update", "transit/sign/rel* reaches release.linux."},
		{"transit/sign/spire-* update", "transit/sign/spire-* can reach"},
		{"transit/encrypt/* create", "kv.prod"},
		{"transit/encrypt/app create", ""},
		{"transit/sign/ca/* update;transit/random/* update;transit/keys list", ""},
		{"spire/* update;transit/* deny", ""},
	} {
		said := root.translates(0, fmt.Sprint("policy create p", i), strings.Split(c.rules, ";")...)
		if !strings.Contains(said, c.want) || strings.Contains(said, advice) != (c.want != "") {
			t.Errorf("%s: got %s\nwant %q", c.rules, said, c.want)
		}
	}

	author := root.hires("author")
	root.piping(string(st.Permit("iam:CreatePolicy vault:ListMounts", "*"))).does("user policy put author p")
	said := author.translates(0, "policy create blind", "transit/* update")
	if !strings.Contains(said, advice) || strings.Contains(said, "release") {
		t.Errorf("without kms:ListAliases: got %s\nwant the warning without names", said)
	}
}

func TestReviewOfATransitUserSaysWhatIsNotChecked(t *testing.T) {
	root := newRoot(t)
	root.translates(0, "policy create maker", "transit/encrypt/* create")
	root.does("key create --alias app", "user create shop --policy maker")
	root.sees("access show user/shop", "such as creating keys", "versions are all destroyed", "!this key")
}

func TestVaultPolicyLeavesOutANestedMount(t *testing.T) {
	root := newRoot(t)
	root.does("secret put prod/app A=1")
	root.translates(0, "policy create app", "prod/data/* read")
	root.does("user create shop --policy app")
	root.sees("mount enable prod/mysql --type kv", "prod/data/mysql/NAME", "create POLICY FILE --set-default")
	root.does("secret put prod/mysql/key A=1")
	root.gets(0, "who-can prod/mysql/key read", "shop")

	said := root.translates(0, "policy version create app --set-default", "prod/data/* read")
	if want := "read on prod/data/* does not cover the nested mount prod/mysql/"; !strings.Contains(said, want) {
		t.Errorf("got %s\nwant %q", said, want)
	}
	root.gets(0, "who-can prod/app read", "shop")
	if readers := root.does("who-can prod/mysql/key read"); strings.Contains(readers, "shop") {
		t.Errorf("shop still reads the nested mount:\n%s", readers)
	}
}

func TestVaultPolicyNamesThePermissionsThatItLacks(t *testing.T) {
	root := newRoot(t)
	for i, c := range []struct {
		status          int
		rules, mentions string
		want            bool
	}{
		{0, "secret/data/* read", "key allow KEY --user NAME --to decrypt", true},
		{0, "transit/encrypt/app update", "key allow", false},
		{1, "auth/approle/role/shop/secret-id update", "iam:CreateSecretID", true},
		{1, "a/x read;ab/x read;ac/x read;auth/team/ci/role/+/secret-id update", "iam:CreateSecretID", true},
		{0, "secret/data/* read;auth/approle/* update", "iam:CreateSecretID", true},
		{0, "auth/approle/role/shop/secret-id deny;auth/kubernetes/role/* update", "iam:CreateSecretID", false},
	} {
		said := root.translates(c.status, fmt.Sprint("policy create p", i), strings.Split(c.rules, ";")...)
		if strings.Contains(said, c.mentions) != c.want {
			t.Errorf("%s: got %s\nwant a mention of %q: %t", c.rules, said, c.mentions, c.want)
		}
	}
}
