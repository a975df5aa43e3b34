package service_test

import (
	"context"
	"math"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// TestReadThatIsConfirmedWhileTheNodeIsSealed covers a node that is sealed while a read waits for the leader. Only the
// node's records catch up, and the read's view stays stale.
func TestReadThatIsConfirmedWhileTheNodeIsSealed(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	n := w.LaggingNode(t)
	w.Must(t, w.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
	n.SetFaults(servicetest.Faults{Confirm: func() error {
		go n.Catalog.Seal()
		_ = n.Catalog.WaitOpened(context.Background(), math.MaxUint64) // Wait until sealing has begun.
		return nil
	}})
	_, err := n.Do(w.Alice, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: key})
	servicetest.Want(t, "a read", err, kms.CodeSealed)
}
