package catalog

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestLargerMaterialCountsForMore(t *testing.T) {
	var last int64
	for _, spec := range []kms.KeySpec{kms.SymmetricDefault, kms.ECCNISTP521, kms.RSA2048} {
		size := cutoff(0).key(&kms.Key{Spec: spec}, 0).All
		if size <= last {
			t.Errorf("%s counts %d bytes, and a smaller key %d", spec, size, last)
		}
		last = size
	}
}
