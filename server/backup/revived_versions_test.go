package backup

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestARestoreNamesVersionsThatComeBack(t *testing.T) {
	for _, limited := range []*kms.Key{{MinDecryption: 2}, {MinEncryption: 2}} {
		_, _, lowered := describeRevival(&kms.Key{}, limited)
		_, _, raised := describeRevival(limited, &kms.Key{})
		if lowered == "" || raised != "" {
			t.Errorf("lowered: %q, raised: %q", lowered, raised)
		}
	}
}

func TestARestoreNamesTheSettingsOfASecret(t *testing.T) {
	metadata := map[string]string{"team": "blue"}
	for _, changed := range []*kms.Secret{{MaxVersions: 2}, {CASRequired: true}, {Metadata: metadata}} {
		if _, _, how := describeRevival(&kms.Secret{}, changed); how != "has its earlier settings and metadata again" {
			t.Errorf("%+v: %q", changed, how)
		}
	}
}
