//go:build linux

package lockstep_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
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

func TestHardFormsAreFound(t *testing.T) {
	if err := launch.DependOn(".ci"); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "f.go")
	source := `package p
func f() {
	_ = a || b && c
	_ = a && b || c
	_ = a || (b && c) || a&b != 0
	if wipe(); a {}
	if err := wipe(); err != nil {}
	switch wipe(); {}
}`
	if err := os.WriteFile(file, []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}

	out, err := exec.Command("go", "run", "./.ci/forms", file).CombinedOutput()
	got := regexp.MustCompile(`go:\d+`).FindAllString(string(out), -1)
	if want := []string{"go:3", "go:4", "go:6", "go:8"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %s (%v), want the lines %q", out, err, want)
	}
}
