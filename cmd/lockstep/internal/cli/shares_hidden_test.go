package cli

import (
	"strings"
	"testing"
)

func TestHideSharesInAnyLayout(t *testing.T) {
	for _, group := range []string{"qpzry9", "qpzry9 ", "QPZRY9-", "qpzryo "} {
		message := `invalid argument "lockstep1` + strings.Repeat(group, 15) + `"`
		if got := HideSecrets(message); strings.Contains(strings.ToLower(got), "qpzry") {
			t.Errorf("got %q, want no part of the share", got)
		}
	}
}

func TestNameWithADigestIsNoShare(t *testing.T) {
	if name := "lockstep-1" + strings.Repeat("a0f", 21); HasShare(name) {
		t.Errorf("%s was taken for a key share", name)
	}
}
