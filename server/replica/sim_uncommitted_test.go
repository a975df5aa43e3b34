package replica

import (
	"bytes"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
)

// A leader that is cut off logs entries that are never committed, and is later brought up to date by a snapshot. When it leads again,
// a new node does not get those entries.
func TestUncommittedEntriesEndWithASnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 3, func(c *simCluster) {
		const oneRequest = 64 // entries
		uncommitted := fsm.EncodeDropTombstones(1)
		var applied atomic.Int64
		for _, n := range c.nodes {
			n.mangle = func(l *raft.Log) {
				if bytes.Equal(l.Data, uncommitted) {
					applied.Add(1)
				}
			}
		}
		c.run()
		old := c.settled()
		others := c.others(old)
		c.cut(old.name, true, true, true)
		for range oneRequest {
			old.r.raft.Apply(uncommitted, 0)
		}
		c.killAll()
		c.heal()

		for _, n := range others {
			n.timing.TrailingLogs = 1
			c.run(n.name)
		}
		for leader := c.leader(); leader.r.raft.LastIndex() < c.ends[old.name]+5; {
			leader.put("later")
		}
		c.writeEverywhere("last")
		for _, n := range others {
			c.snapshot(n.name)
		}
		c.killAll() // or a request that is still under way replaces the entries
		c.whole()

		c.kill(others[0].name)
		c.until(old.name+" leads again", func() bool {
			_ = others[1].r.raft.LeadershipTransferToServer(raft.ServerID(old.r.nodeID), raft.ServerAddress(old.name)).Error()
			return old.r.Status().Leader
		})
		c.lose(others[0].name)
		c.whole()
		if n := applied.Load(); n > 0 {
			c.t.Errorf("%d entries were applied that were never committed", n)
		}
	})
}
