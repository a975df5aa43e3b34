package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/bench/internal/trusted"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

// sample is a module whose tests miss the upper bound of Valid, and never reach Unused.
var sample = map[string]string{
	"go.mod":     "module " + strings.TrimSuffix(module, "/") + "\ngo 1.27\n",
	keptFile:     keptHeader,
	trusted.Page: "| subject | packages |\n|---|---|\n| all | `core` |\n\nNot `this`.\n",
	"core/a.go": `package core
func Valid(n int) bool {
	if n < 0 || n > 9 {
		return false
	}
	switch {
	case n > 4 && n%2 == 0:
		return false
	case n == 3:
		return false
	}
	return true
}
func Unused(err error) {
	if err != nil {
		panic(err)
	}
}`,
	"core/a_test.go": `package core
import ("os"; "testing")
func TestValid(t *testing.T) {
	if Valid(-1) || !Valid(2) || !Valid(5) {
		t.Error("wrong")
	}
}
func TestAlwaysFails(t *testing.T) {
	t.Error(Valid(11))
}
func TestFailsFromItsSecondRun(t *testing.T) {
	Valid(11)
	if os.Mkdir("ran", 0o700) != nil {
		t.Error("the machine is busy")
	}
}`,
}

func enterSample(t *testing.T) {
	t.Helper()
	need.Root(t, "isolate tests")
	if _, err := command(t.Context(), "", nil, isolated("true")...); err != nil {
		need.Missing(t, "this machine cannot isolate tests: %v", err)
	}
	t.Chdir(t.TempDir())
	for name, text := range sample {
		write(t, name, text)
	}
}

func write(t *testing.T, name, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestOnlyAKeptMutantFailsARun(t *testing.T) {
	enterSample(t)
	expect := func(seed uint64, passes bool, want string) {
		t.Helper()
		var out strings.Builder
		err := run(t.Context(), &out, seed, nil)
		if (err == nil) != passes || !strings.Contains(fmt.Sprint(&out, err), want) {
			t.Fatalf("want passes=%v and %q, got %v:\n%s", passes, want, err, &out)
		}
	}
	expect(0, false, "no kept mutants")
	expect(1, true, "SURVIVED")

	// The list outlasts moved lines and renamed tests.
	write(t, "core/a.go", "\n\n"+sample["core/a.go"])
	write(t, "core/a_test.go", strings.Replace(sample["core/a_test.go"], "TestValid", "TestRenamed", 1))
	expect(0, true, "negated: n == 3\n    caught by core TestRenamed")

	write(t, "core/a_test.go", strings.Replace(sample["core/a_test.go"], `t.Error("wrong")`, "", 1))
	expect(0, false, "n == 3\n    SURVIVED")

	write(t, "core/a.go", strings.Replace(sample["core/a.go"], "n == 3", "false", 1))
	expect(0, false, "no longer in the source:\ncore.Valid\tnegated: n == 3")
}

// A change that outdates the list fails here, and not only in the next full run.
func TestKeptMutantsAreInTheSource(t *testing.T) {
	t.Chdir("../..")
	conditions, err := coreConditions(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	kept, err := readKept()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := kept.locate(conditions); err != nil {
		t.Error(err)
	}
}

func TestOnlyAFailureThatTheChangeCausesIsACatch(t *testing.T) {
	enterSample(t)
	var out strings.Builder
	if err := run(t.Context(), &out, 0, []string{"core/a.go"}); err == nil {
		t.Error("survivors are no error")
	}
	for _, want := range []string{
		"core TestAlwaysFails fails without a change",
		"core/a.go:3:5 removed: n < 0\n    caught by core TestValid\n    a_test.go:5: wrong",
		"removed: n > 9\n    SURVIVED; tests that reached it: 1",
		"negated error check: err != nil\n    SURVIVED; tests that reached it: 0",
		" 1 of  1 negated\n 3 of  4 removed\n 4 of  6 caught in all",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not in:\n%s", want, &out)
		}
	}
	if err := run(t.Context(), &out, 0, []string{"core/a.go:1"}); err == nil {
		t.Error("a line without a condition is no error")
	}
}
