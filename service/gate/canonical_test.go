package gate

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

// TestLaterFieldsCountWhenGiven checks that fields from later releases are left out of the canonical form unless they
// are set. A release 1 node must recognize the retry of a change that does not use them.
func TestLaterFieldsCountWhenGiven(t *testing.T) {
	const first = 10 // fields of CreateKey in the first release
	for alias, want := range map[string]int{"": first, "alias/a": first + 1} {
		if fields, err := canonicalFields(&kms.CreateKeyRequest{AliasName: alias}); err != nil || len(fields) != want {
			t.Errorf("alias %q: %d fields, %v", alias, len(fields), err)
		}
	}
}
