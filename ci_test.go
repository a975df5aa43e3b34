//go:build linux

package lockstep_test

import (
	"path/filepath"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

// TestFullChecksResume runs the driver of .ci/full with stand-in parts, in a repository of its own.
func TestFullChecksResume(t *testing.T) {
	need.Program(t, "git")
	if err := launch.DependOn(".ci"); err != nil {
		t.Fatal(err)
	}
	testscript.Run(t, testscript.Params{Dir: ".ci/testdata", Setup: func(e *testscript.Env) error {
		scripts, err := filepath.Abs(".ci")
		e.Setenv("SCRIPTS", scripts)
		return err
	}})
}
