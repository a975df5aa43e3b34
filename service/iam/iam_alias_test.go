package iam_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// An account has one alias. Other accounts cannot see it and may use the same alias.
func TestAccountAliases(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	make := func(who servicetest.Credentials, alias string) error {
		_, err := w.Do(who, kms.OpCreateAccountAlias, &kms.AccountAliasRequest{AccountAlias: alias})
		return err
	}
	aliases := func(who servicetest.Credentials, want ...string) {
		t.Helper()
		if got := w.Must(t, who, kms.OpListAccountAliases,
			&kms.Empty{}).(*kms.ListAccountAliasesAnswer).AccountAliases; !slices.Equal(got, want) {
			t.Errorf("the aliases are %q, want %q", got, want)
		}
	}
	aliases(w.Alice)
	for _, wrong := range []string{"ab", "Shop", "-shop", "shop-", "sh--op", "sh op", strings.Repeat("a", 64)} {
		servicetest.Want(t, wrong, make(w.Alice, wrong), kms.CodeValidation)
	}
	servicetest.Want(t, "the first one", make(w.Alice, "a-b"), "")
	servicetest.Want(t, "another in its place", make(w.Alice, "shop-2"), "")
	servicetest.Want(t, "the same again", make(w.Alice, "shop-2"), kms.CodeAlreadyExists)
	aliases(w.Alice, "shop-2")
	aliases(w.Bob)
	servicetest.Want(t, "that of another account", make(w.Bob, "shop-2"), "")

	remove := func(alias string) error {
		_, err := w.Do(w.Alice, kms.OpDeleteAccountAlias, &kms.DeleteAccountAliasRequest{AccountAlias: alias})
		return err
	}
	servicetest.Want(t, "delete another", remove("a-b"), kms.CodeNotFound)
	servicetest.Want(t, "delete", remove("shop-2"), "")
	servicetest.Want(t, "delete again", remove("shop-2"), kms.CodeNotFound)
	aliases(w.Alice)
	aliases(w.Bob, "shop-2")
}
