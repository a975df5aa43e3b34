package cluster

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/testutil/simnet"
	"github.com/lockstep-kms/lockstep/transport"
)

// A partitioned leader appends entries that are never committed, and later catches up from a snapshot. When it leads
// again, a new node must not get those entries.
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
		c.killAll() // Otherwise a request still in flight would overwrite the entries.
		c.waitAllVoters()

		c.kill(others[0].name)
		c.until(old.name+" leads again", func() bool {
			_ = others[1].r.raft.Transfer(context.Background(), raft.Server{ID: raft.ServerID(old.r.nodeID), Address: raft.ServerAddress(old.name)})
			return old.r.Status().Leader
		})
		c.lose(others[0].name)
		c.waitAllVoters()
		if n := applied.Load(); n > 0 {
			c.t.Errorf("%d entries were applied that were never committed", n)
		}
	})
}

// A follower whose uncommitted entries extend to or past the end of the leader's snapshot continues from that snapshot.
func TestUncommittedEntriesPastASnapshot(t *testing.T) {
	t.Parallel()
	for _, past := range []uint64{0, 50} {
		simulate(t, 1, 3, func(c *simCluster) {
			c.run()
			old := c.settled()
			others := c.others(old)
			c.cut(old.name, true, true, true)
			for range 64 {
				old.r.raft.Apply(fsm.EncodeDropTombstones(1), 0)
			}
			c.killAll()
			c.heal()

			for _, n := range others {
				n.timing.TrailingLogs = 1
				c.run(n.name)
			}
			end := c.ends[old.name] - past
			for leader := c.leader(); leader.r.raft.LastIndex() < end; {
				leader.put("later")
			}
			for _, n := range others {
				c.until("it has applied everything", func() bool { return n.r.Status().Applied >= end })
				c.snapshot(n.name)
			}
			c.killAll()
			c.waitAllVoters()
		})
	}
}

// A follower accepts entries, but its responses are lost, and it then compacts those entries. It must still continue
// with the same leader.
func TestAnswersLostBeforeASnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 3, func(c *simCluster) {
		for _, n := range c.nodes {
			n.timing.TrailingLogs = 1
		}
		c.run()
		leader := c.settled()
		ahead, term := c.others(leader)[0], leader.r.raft.CurrentTerm()
		c.snapshot(leader.name)

		// Delay the follower's responses so much that full requests are in flight, each announcing its entries as
		// committed.
		c.network.Set(ahead.name, leader.name, simnet.Link{Delay: 100 * time.Millisecond})
		begin := leader.r.raft.LastIndex()
		for range 1000 {
			leader.r.raft.Apply(fsm.EncodeDropTombstones(1), 0)
		}
		c.until("it is catching up", func() bool { return ahead.r.raft.AppliedIndex() > begin+300 })
		c.network.Set(ahead.name, leader.name, simnet.Link{Delay: time.Hour})
		// Wait in simulated time for the responses that were already sent.
		transport.Pause(context.Background(), 150*time.Millisecond)
		c.cut(ahead.name, true, true, true)
		c.network.Reset(ahead.name)
		c.snapshot(ahead.name)
		c.heal()

		c.until("it has caught up", func() bool { return ahead.r.raft.AppliedIndex() >= begin+1000 })
		if now := leader.r.raft.CurrentTerm(); now != term {
			c.t.Errorf("it took an election: term %d, then %d", term, now)
		}
	})
}
