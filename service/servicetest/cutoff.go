package servicetest

import (
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// CutOffFor makes n a node whose site is cut off, with a lease that ends after d by the cluster's clock. It replaces
// the node's faults.
func (n *Node) CutOffFor(d time.Duration) {
	if err := n.CatchUp(n.cluster.t.Context()); err != nil {
		n.cluster.t.Fatal(err)
	}
	n.Lag(true)
	end := kms.Time(n.cluster.Now()).Add(d)
	left := func() time.Duration { return max(0, end.Sub(kms.Time(n.cluster.Now()))) }
	n.SetFaults(Faults{
		NoLeader: true,
		Confirm:  func() error { return kms.Errorf(kms.CodeCannotConfirm, "The test's node is cut off.") },
		CutOff:   func() (time.Duration, bool) { return left(), left() > 0 },
		Lease: func() error {
			if left() == 0 {
				return kms.Errorf(kms.CodeNoLease, "The lease of the test's node has ended.")
			}
			return nil
		},
	})
}
