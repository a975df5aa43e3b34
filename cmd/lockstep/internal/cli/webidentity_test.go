package cli

import (
	"os"
	"slices"
	"testing"
)

func TestOnlyTheSameClientKeyIsWithheld(t *testing.T) {
	env := map[string]string{keyVariable: "own", "VAULT_CLIENT_KEY": "own", "BAO_CLIENT_KEY": "other"}
	a := &App{Streams: Streams{Env: func(name string) string { return env[name] }}}
	got := a.WithoutCredentials([]string{"VAULT_CLIENT_CERT=c", "VAULT_CLIENT_KEY=own", "BAO_CLIENT_KEY=other"})
	if !slices.Equal(got, []string{"BAO_CLIENT_KEY=other"}) {
		t.Error(got)
	}
}

func TestRoleInACredentialsFileOverridesAnInheritedCertificate(t *testing.T) {
	file := t.TempDir() + "/credentials"
	if err := os.WriteFile(file, []byte(roleVariable+"=shop"), 0o600); err != nil {
		t.Fatal(err)
	}
	a := &App{}
	a.Env = func(name string) string { return map[string]string{certVariable: "other.pem"}[name] }
	with, err := a.WithCredentials(file)
	if err != nil || with.GivenIdentity().Source != roleVariable {
		t.Errorf("the role does not apply: %v", err)
	}
}
