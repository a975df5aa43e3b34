package backup

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestARestoreNamesVersionsThatComeBack(t *testing.T) {
	for _, limited := range []*kms.Key{{MinDecryption: 2}, {MinEncryption: 2}} {
		_, _, lowered := revives(&kms.Key{}, limited)
		_, _, raised := revives(limited, &kms.Key{})
		if lowered == "" || raised != "" {
			t.Errorf("lowered: %q, raised: %q", lowered, raised)
		}
	}
}
