package cluster

import (
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/server/cluster/consensus"
)

// The leader lease must outlast the gap between heartbeats, or an idle leader would step down.
func TestLeaderLeaseOutlastsThePauseBetweenHeartbeats(t *testing.T) {
	for _, timeout := range []time.Duration{500 * time.Millisecond, 2 * time.Second, time.Minute} {
		if lease := (Timing{HeartbeatTimeout: timeout}).withDefaults().LeaderLease; lease-consensus.HeartbeatGap(timeout) < 300*time.Millisecond || lease > timeout {
			t.Errorf("with a heartbeat timeout of %v the lease is %v", timeout, lease)
		}
	}
}
