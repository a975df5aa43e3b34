package gate

import (
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
)

func TestDeleteDoesNotDestroy(t *testing.T) {
	for _, kind := range []fsm.Kind{fsm.KindMaterial, fsm.KindSecretValue, fsm.KindObject} {
		var c Change
		if err := c.Delete(nil, fsm.Ref{Kind: kind}, nil); err == nil || len(c.Writes) > 0 {
			t.Errorf("%v is deleted", kind)
		}
	}
}
