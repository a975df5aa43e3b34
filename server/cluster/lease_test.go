package cluster

import (
	"strings"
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
		if err := n.r.Lease(); err == nil || !strings.Contains(err.Error(), "has not yet confirmed") {
			c.t.Fatal("the lease of a sealed node:", err)
		}
		n.opened.sealed.Store(false)
		n.r.Unsealed()
		if time.Sleep(time.Millisecond); n.r.Lease() != nil {
			c.t.Error(n.r.Lease())
		}
	})
}

// After a failover, the index of an earlier poll may belong to another entry.
func TestPollOfAnEarlierTermGivesNoLease(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 1, func(c *simCluster) {
		c.run()
		r := c.settled().r
		for age, renews := range []bool{true, false} {
			p, err := r.polls.Ask(c.t.Context())
			if err != nil {
				c.t.Fatal(err)
			}
			r.lease.Drop()
			p.request = r.lease.Ask(r.Bound)
			p.term -= uint64(age)
			if r.renewLate([]pollResult{p}); (r.Lease() == nil) != renews {
				t.Errorf("after a poll that is %d terms old, the lease says %v", age, r.Lease())
			}
		}
	})
}
