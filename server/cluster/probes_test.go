package cluster

import (
	"slices"
	"testing"
	"time"
)

func (n *testNode) unreachable() (names []string) {
	for _, r := range n.r.Reach() {
		if r.Failure != "" {
			names = append(names, r.Name)
		}
	}
	return names
}

// refuseNewConnections acts like a firewall that lets established connections go on.
func (c *simCluster) refuseNewConnections(name string, refuse bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.testCluster.cut[name] = refuse
}

func TestNewConnectionsAreProbed(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 3, func(c *simCluster) {
		c.useDefaultTiming()
		c.run()
		leader := c.settled()
		blocked, other := c.others(leader)[0], c.others(leader)[1]
		time.Sleep(time.Minute)

		c.refuseNewConnections(blocked.name, true)
		c.until("both sides notice", func() bool {
			return slices.Equal(other.unreachable(), []string{blocked.name}) && len(blocked.unreachable()) == 2
		})
		c.writeEverywhere("over the open connections")

		c.refuseNewConnections(blocked.name, false)
		c.until("both sides recover", func() bool { return len(other.unreachable())+len(blocked.unreachable()) == 0 })
	})
}

// A rolling restart must not have to wait for the next probe.
func TestReturningMemberIsReachableAtOnce(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 3, func(c *simCluster) {
		c.useDefaultTiming()
		c.run()
		leader := c.settled()
		away, other := c.others(leader)[0], c.others(leader)[1]

		c.kill(away.name)
		c.until("it is missed", func() bool { return len(other.unreachable()) > 0 })

		c.run()
		time.Sleep(100 * time.Millisecond)
		for range 100 {
			if got := slices.Concat(other.unreachable(), away.unreachable()); len(got) > 0 {
				t.Fatalf("got %v as unreachable, want none", got)
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
}
