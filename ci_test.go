//go:build linux

package lockstep_test

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
)

// TestFullChecksResume runs the driver of .ci/full with stand-in parts, in a repository of its own.
func TestFullChecksResume(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("git is not installed")
	}
	testscript.Run(t, testscript.Params{Dir: ".ci/testdata", Setup: func(e *testscript.Env) error {
		scripts, err := filepath.Abs(".ci")
		e.Setenv("SCRIPTS", scripts)
		return err
	}})
}
