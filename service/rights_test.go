package service_test

import (
	"slices"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// rightOf returns the request for an operation. An operation that only AWS clients use gets the request of another
// operation with the same message type.
func rightOf(t *testing.T, all map[*kms.Operation]any, op *kms.Operation) any {
	t.Helper()
	if all[op] != nil {
		return all[op]
	}
	same := slices.IndexFunc(kms.Operations, func(o *kms.Operation) bool { return all[o] != nil && o.RequestType() == op.RequestType() })
	if same < 0 {
		t.Fatalf(servicetest.NoValidRequest, op.Name)
	}
	return all[kms.Operations[same]]
}
