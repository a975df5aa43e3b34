package catalog

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestLargerMaterialCountsForMore(t *testing.T) {
	var last int64
	for _, spec := range []kms.KeySpec{kms.SymmetricDefault, kms.ECCNISTP521, kms.RSA2048} {
		size := keySize(&kms.Key{Spec: spec})
		if size <= last {
			t.Errorf("%s counts %d bytes, and a smaller key %d", spec, size, last)
		}
		last = size
	}
}
