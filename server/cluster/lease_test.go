package cluster

import (
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/internal/tick"
)

func TestLeaseFollowsUnsealingAtOnce(t *testing.T) {
	simulate(t, 1, 1, func(c *simCluster) {
		c.run(names(1)...)
		n := c.leader()
		n.opened.sealed.Store(true)
		time.Sleep(tick.Until(time.Minute) + minPoll/4) // just after a poll
		if n.r.Lease() == nil {
			c.t.Fatal("a sealed node has a lease")
		}
		n.opened.sealed.Store(false)
		n.r.Unsealed()
		if time.Sleep(time.Millisecond); n.r.Lease() != nil {
			c.t.Error(n.r.Lease())
		}
	})
}
