package main

import (
	"strings"
	"testing"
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
			"only to the Vault API", "translate the file again", "update on pki/issue/shop is left out",
			"can still allow secret/data/admin"} {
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
