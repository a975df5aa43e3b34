package cli

import (
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestWebSessionIsReplacedBeforeItExpires(t *testing.T) {
	env := map[string]string{roleVariable: "arn:r", "LOCKSTEP_ADDR": "a"}
	a := &App{Streams: Streams{Env: func(name string) string { return env[name] }}, webSessions: new(sync.Map)}
	for left, want := range map[time.Duration]string{time.Hour: "cached", 50 * time.Second: ""} {
		a.webSessions.Store([...]string{"arn:r", "", "a"},
			&kms.SessionAnswer{SessionToken: "cached", Expiration: time.Now().Add(left)})
		// A new login fails, because there is no token file.
		if got, _ := a.webSession(Identity{Source: roleVariable})(t.Context(), nil, ""); got != want {
			t.Errorf("with %s left, the token is %q", left, got)
		}
	}
}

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
