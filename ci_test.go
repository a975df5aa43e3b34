//go:build linux

package lockstep_test

import (
	"errors"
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

// privateModule has tests that say who runs them, and what they may do.
var privateModule = map[string]string{
	"go.mod":     "module sample\ngo 1.27",
	"lib/lib.go": "package lib",
	"sample_test.go": `package sample
		import ("os"; "os/exec"; "testing"; _ "sample/lib")
		func TestUser(t *testing.T) {
			out, err := exec.Command("sh", "-ec", ` + "`" + `
				test $(id -u) != 0; test "$(id -G)" = 65534; grep 'CapPrm:.0*$' /proc/self/status
				test ! -w /etc; git status; touch written $GOCACHE/00/written-by-a-test
				test -z "$(go build -v ./lib 2>&1)"` + "`" + `).CombinedOutput()
			if err != nil { t.Fatalf("%v: %s", err, out) }
		}
		func TestRoot(t *testing.T) {
			if os.ExpandEnv("$CI") == "" { t.SkipNow() }
			if os.Geteuid() != 0 || os.Getenv("FAIL") == "root" { t.Fatal("planted") }
		}
		func TestAnybody(t *testing.T) { if os.Getenv("FAIL") == "nobody" { t.Fatal("planted") } }
		func TestNever(t *testing.T) { t.Run("part", func(t *testing.T) { t.Skip("the reason") }) }`,
}

func TestUnprivilegedRunInAPrivateDirectory(t *testing.T) {
	need.Root(t, "run tests as another user")
	need.Program(t, "git")
	script, err := filepath.Abs(".ci/unprivileged")
	dir := t.TempDir()
	err = errors.Join(err, launch.DependOn(".ci"), os.Chmod(dir, 0o700), os.Mkdir(dir+"/lib", 0o755))
	for name, text := range privateModule {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	if err != nil {
		t.Fatal(err)
	}

	run := func(fail string) (string, error) {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", `git init --quiet
			go test -vet=off -exec "bash '$0' report" .
			test ! -e written; test ! -e "$(go env GOCACHE)/00/written-by-a-test"; cat report`, script)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "GOWORK=off", "CI=true", "FAIL="+fail)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}

	want := regexp.MustCompile(`\nas root: sample TestRoot\n(.*\n)?skipped: sample TestNever/part .*the reason`)
	if out, err := run(""); err != nil || !want.MatchString(out) {
		t.Errorf("got %s (%v), want %s", out, err, want)
	}
	for _, user := range []string{"nobody", "root"} {
		if out, err := run(user); err == nil || !regexp.MustCompile("(?s)As "+user+":.*planted").MatchString(out) {
			t.Errorf("got %s (%v), want the planted failure as %s", out, err, user)
		}
	}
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
