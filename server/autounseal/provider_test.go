package autounseal

import (
	"slices"
	"testing"
)

func TestUnsealingHasCredentialsOfItsOwn(t *testing.T) {
	for _, source := range []string{"AWS_ACCESS_KEY_ID", "AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_PROFILE"} {
		t.Run(source, func(t *testing.T) {
			t.Setenv("HOME", "home")
			t.Setenv("AWS_SECRET_ACCESS_KEY", "for backups")
			t.Setenv("LOCKSTEP_AUTO_UNSEAL_"+source, "own")
			if getenv(source) != "own" || getenv("AWS_SECRET_ACCESS_KEY") != "" || getenv("HOME") != "home" {
				t.Error("unsealing does not use its own variables and the node's home directory")
			}
		})
	}
}

func TestProgramGetsOnlyItsOwnVariables(t *testing.T) {
	t.Setenv("AWS_SECRET_ACCESS_KEY", "for backups")
	t.Setenv("LOCKSTEP_AUTO_UNSEAL", "exec:/program")
	t.Setenv("LOCKSTEP_AUTO_UNSEAL_SOFTHSM2_CONF", "/conf")
	if got := programEnv(); !slices.Equal(got, []string{"SOFTHSM2_CONF=/conf"}) {
		t.Errorf("the program gets %d variables", len(got))
	}
}
