package secrets_test

import (
	"testing"

	"github.com/lockstep-kms/lockstep/service/secrets"
)

// After a rollback, nobody could read or delete a secret whose name has a character from after Unicode 15.
func TestPathHasOnlyCharactersThatEarlierReleasesKnow(t *testing.T) {
	for name, want := range map[string]bool{"kv/\U0001FAE8": true, "kv/\U0001FAE9": false} {
		if got := secrets.IsPath(name); got != want {
			t.Errorf("IsPath(%+q) = %v, want %v", name, got, want)
		}
	}
}
