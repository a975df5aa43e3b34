package service_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// An account has one alias, which no other account learns of: it may have the same.
func TestAccountAliases(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	make := func(who servicetest.Credentials, alias string) error {
		_, err := w.Do(who, kms.OpCreateAccountAlias, &kms.AccountAliasRequest{AccountAlias: alias})
		return err
	}
	aliases := func(who servicetest.Credentials, want ...string) {
		t.Helper()
		if got := w.must(t, who, kms.OpListAccountAliases, &kms.Empty{}).(*kms.ListAccountAliasesAnswer).AccountAliases; !slices.Equal(got, want) {
			t.Errorf("the aliases are %q, want %q", got, want)
		}
	}
	want(t, "a cluster that can return to release 1", make(w.alice, "shop"), kms.CodeLevelNotTaken)
	w.Cluster.TakeLevel()
	aliases(w.alice)
	for _, wrong := range []string{"ab", "Shop", "-shop", "shop-", "sh--op", "sh op", strings.Repeat("a", 64)} {
		want(t, wrong, make(w.alice, wrong), kms.CodeValidation)
	}
	want(t, "the first one", make(w.alice, "a-b"), "")
	want(t, "another in its place", make(w.alice, "shop-2"), "")
	want(t, "the same again", make(w.alice, "shop-2"), kms.CodeAlreadyExists)
	aliases(w.alice, "shop-2")
	aliases(w.bob)
	want(t, "that of another account", make(w.bob, "shop-2"), "")

	remove := func(alias string) error {
		_, err := w.Do(w.alice, kms.OpDeleteAccountAlias, &kms.DeleteAccountAliasRequest{AccountAlias: alias})
		return err
	}
	want(t, "delete another", remove("a-b"), kms.CodeNotFound)
	want(t, "delete", remove("shop-2"), "")
	want(t, "delete again", remove("shop-2"), kms.CodeNotFound)
	aliases(w.alice)
	aliases(w.bob, "shop-2")
}
