package main

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
)

func TestEnvFileReferences(t *testing.T) {
	root := newRoot(t).piping("PASSWORD=hunter2\nURL=postgres://app:${PASSWORD}@db/app\nPASSWORD=hunter2\n")
	for _, verb := range []string{"put", "patch"} {
		code, _, said := lockstep(t, root.env, root.input, "secret", verb, "kv/a", "--env-file", "-")
		if code != 1 || !strings.Contains(said, `["URL"]`) || !strings.Contains(said, "--expand") ||
			strings.Contains(said, "PASS") {
			t.Errorf("%s: %s", verb, said)
		}
		root.does("secret " + verb + " kv/a --env-file - --expand")
		root.gets(0, "secret get kv/a --field URL", "app:hunter2@db")
		root.piping("A=${LOCKSTEP_ADDR}").gets(1, "secret "+verb+" kv/a --env-file - --expand", "no earlier line")
		root.gets(2, "secret "+verb+" kv/a A=b --expand", "requires --env-file")
	}
}

func TestDeniedListingNamesTheFolder(t *testing.T) {
	root := newRoot(t)
	ann := root.hires("ann")
	root.does("secret allow kv/shop/ --user ann", "secret put kv/shop/db a=b")
	ann.gets(1, "secret list kv/shop", "'lockstep secret list kv/shop/'")
	ann.gets(0, "secret list kv/shop/", "kv/shop/db")
	ann.gets(1, "secret list", "'lockstep access show'")
	ann.gets(0, "access show", "kv/shop/")
}

func TestEachConditionalRoleIsShown(t *testing.T) {
	root := newRoot(t)
	root.hires("ann")
	account := strings.Split(root.does("user get ann -o json"), ":iam::")[1][:12]
	for _, role := range []string{"admins", "interns"} {
		root.piping(`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"sts:AssumeRole","Principal":` +
			`{"AWS":"arn:aws:iam::` + account + `:user/ann"},"Condition":{"StringEquals":{"sts:ExternalId":"x"}}}}`).
			does("role create " + role + " --trust -")
		root.does("secret allow kv/shop/ --role " + role)
	}
	_, tables, _ := strings.Cut(root.does("access show ann"), "By assuming role/admins if sts:ExternalId")
	admins, interns, _ := strings.Cut(tables, "By assuming role/interns if sts:ExternalId")
	for _, table := range []string{admins, interns} {
		if !strings.Contains(table, "kv/shop/  if assumed") {
			t.Errorf("a role lacks its own permissions: %s", tables)
		}
	}
}

func TestReplacingAKeyByThePage(t *testing.T) {
	root := newRoot(t)
	shop := root.hires("shop")
	root.does("key create --alias app", "key allow app --user shop")
	old := shop.does("encrypt app")
	for line := range strings.Lines(manual.Blocks(t, "../../docs/operations/rotation.md", "Replacing a key")[0]) {
		if command, ok := strings.CutPrefix(line, "lockstep "); ok {
			root.does(command)
		}
	}
	if root.does("key describe app -o json") != root.does("key describe app-2 -o json") {
		t.Error("the alias has not moved")
	}
	for _, ciphertext := range []string{old, shop.does("encrypt app")} {
		shop.piping(ciphertext).gets(0, "decrypt", "hello")
	}
}
