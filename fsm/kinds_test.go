package fsm

import (
	"os"
	"regexp"
	"strconv"
	"testing"
)

// TestEveryKindHasAName checks that every declared kind has a name, because a kind without a name is invalid.
func TestEveryKindHasAName(t *testing.T) {
	source, err := os.ReadFile("types.go")
	if err != nil {
		t.Fatal(err)
	}
	declared := regexp.MustCompile(`(?m)^\t(Kind\w+) +Kind = (\d+)`).FindAllSubmatch(source, -1)
	if len(declared) < len(Kinds()) {
		t.Fatalf("%d kinds are declared", len(declared))
	}
	for _, kind := range declared {
		n, err := strconv.Atoi(string(kind[2]))
		if err != nil || n >= numKinds || kindNames[n] == "" {
			t.Errorf("%s has no name in kindNames, so no record of it is taken", kind[1])
		}
	}
}
