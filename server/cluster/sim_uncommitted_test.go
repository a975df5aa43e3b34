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
			_ = others[1].r.raft.Transfer(context.Background(), raft.Server{ID: raft.ServerID(old.r.nodeID), Address: raft.ServerAddress(old.name)})
			return old.r.Status().Leader
		})
		c.lose(others[0].name)
		c.whole()
		if n := applied.Load(); n > 0 {
			c.t.Errorf("%d entries were applied that were never committed", n)
		}
	})
}

// A follower whose uncommitted entries reach to the end of the leader's snapshot, or past it, goes on from that snapshot.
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
			c.whole()
		})
	}
}

// A follower that has taken entries whose answers were lost, and has cut them from its log, goes on with the same leader.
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

		// Its answers take so long that full requests are under way, each with the news that it is committed.
		c.network.Set(ahead.name, leader.name, simnet.Link{Delay: 100 * time.Millisecond})
		begin := leader.r.raft.LastIndex()
		for range 1000 {
			leader.r.raft.Apply(fsm.EncodeDropTombstones(1), 0)
		}
		c.until("it is catching up", func() bool { return ahead.r.raft.AppliedIndex() > begin+300 })
		c.network.Set(ahead.name, leader.name, simnet.Link{Delay: time.Hour})
		transport.Pause(context.Background(), 150*time.Millisecond) // of simulated time, for the answers that had left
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
