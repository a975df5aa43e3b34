package crypto

import (
	"testing"

	"github.com/lockstep-kms/lockstep/service/gate"
)

func TestXKSConditionKeysNeedTheirPrefix(t *testing.T) {
	facts := &gate.Facts{Message: &XKS{KMSOperation: "Encrypt"}}
	for name, want := range map[string]bool{"xks:kmsoperation": true, "kmsoperation": false} {
		if _, found := xksConditions(facts, name); found != want {
			t.Errorf("%s is found: %v", name, found)
		}
	}
}
