package gate

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

// TestLaterFieldsCountWhenGiven holds that a change without them is known to a node of the first release, to which it is sent again.
func TestLaterFieldsCountWhenGiven(t *testing.T) {
	const first = 10 // fields of CreateKey in the first release
	for alias, want := range map[string]int{"": first, "alias/a": first + 1} {
		if fields, err := canonical(&kms.CreateKeyRequest{AliasName: alias}); err != nil || len(fields) != want {
			t.Errorf("alias %q: %d fields, %v", alias, len(fields), err)
		}
	}
}
