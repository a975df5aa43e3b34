package plant

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const root = "../../.."

func TestBugsFitTheSource(t *testing.T) {
	if _, err := sources(root, Bugs); err != nil {
		t.Fatal(err)
	}
}

// A test that was renamed would match nothing, and so pass with its bug.
func TestDirectedTestsExist(t *testing.T) {
	for _, bug := range Bugs {
		if (bug.Test.Name == "") == (len(bug.Rules) == 0) {
			t.Errorf("%s needs either rules or a test", bug.Name)
		}
		files, _ := filepath.Glob(filepath.Join(root, bug.Test.Package, "*_test.go"))
		if bug.Test.Name != "" && !slices.ContainsFunc(files, func(file string) bool {
			text, _ := os.ReadFile(file)
			return strings.Contains(string(text), "\nfunc "+bug.Test.Name+"(")
		}) {
			t.Errorf("%s: there is no %+v", bug.Name, bug.Test)
		}
	}
}

func TestEditThatDoesNotFitIsRefused(t *testing.T) {
	for name, e := range map[string]edit{
		"moved":     {"fsm/moved.go", "package fsm", "OLD"},
		"gone":      {"fsm/apply.go", "no such text", "OLD"},
		"ambiguous": {"fsm/apply.go", "return", "OLD"},
		"garbled":   {"fsm/apply.go", "package fsm", "if BUG { OLD }"},
	} {
		if _, err := sources(root, []Bug{{Name: name, edits: []edit{e}}}); err == nil || !strings.Contains(err.Error(), "-plant "+name) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
