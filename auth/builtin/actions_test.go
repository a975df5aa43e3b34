package builtin

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// TestActionsAreDecided pins each policy's actions. An upgrade gives a new action to everyone who has the policy.
func TestActionsAreDecided(t *testing.T) {
	for _, p := range Policies {
		file := "testdata/" + p.Name + ".txt"
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		decided := strings.Fields(string(text))
		actions := p.Actions()
		for _, action := range actions {
			if !slices.Contains(decided, action) {
				t.Errorf("%s would gain %s. Either withhold it in builtin.go, or add it to %s and CHANGELOG.md.",
					p.Name, action, file)
			}
		}
		for _, action := range decided {
			if !slices.Contains(actions, action) {
				t.Errorf("%s would lose %s, which breaks its users", p.Name, action)
			}
		}
	}
}
