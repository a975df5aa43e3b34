package plant

import (
	"strings"
	"testing"
)

const root = "../../.."

func TestBugsFitTheSource(t *testing.T) {
	if _, err := sources(root, Bugs); err != nil {
		t.Fatal(err)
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
