package cluster

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/testutil/effort"
	"github.com/lockstep-kms/lockstep/internal/testutil/simnet"
	"github.com/lockstep-kms/lockstep/server/cluster/rafttest"
)

// slowLink is the slowest link that the manual allows between sites.
var slowLink = simnet.Link{Rate: 1000, Latency: 150 * time.Millisecond}

// withFarReplicas runs f on one voter and two replicas, which share one link to it. The voter's log keeps that many
// entries behind a snapshot.
func withFarReplicas(t *testing.T, link simnet.Link, trailing uint64, f func(c *simCluster, voter, a, b *testNode)) {
	t.Parallel()
	simulate(t, 1, 3, func(c *simCluster) {
		c.useDefaultTiming()
		voter, a, b := c.nodes["node1"], c.nodes["node2"], c.nodes["node3"]
		voter.timing.TrailingLogs = trailing
		for _, n := range []*testNode{a, b} {
			n.replica = true
			c.network.Set(voter.name, n.name, link)
			c.network.Set(n.name, voter.name, link)
		}
		c.run()
		c.until("the replicas serve", func() bool { return a.r.Lease() == nil && b.r.Lease() == nil })
		f(c, voter, a, b)
	})
}

// putBulk writes records of the largest size, and returns the index of the last.
func (n *testNode) putBulk(bytes int) (index uint64) {
	n.c.t.Helper()
	for range bytes / fsm.MaxBody {
		t := n.txn(fmt.Sprint("bulk-", n.opened.OpenedIndex()), make([]byte, fsm.MaxBody))
		out, err := n.r.Propose(context.Background(), t)
		if err != nil || out.Status != fsm.Applied {
			n.c.t.Fatal(out, err)
		}
		index = out.Index
	}
	return index
}

// timeToCarry returns the time in which slowLink must have carried the given bytes. That leaves a third of it unused.
func timeToCarry(bytes int) time.Duration {
	return 10*time.Second + time.Duration(bytes)*8*time.Millisecond/time.Duration(slowLink.Rate)*3/2
}

// within calls step every half second until it returns true.
func (c *simCluster) within(limit time.Duration, what string, step func() bool) {
	c.t.Helper()
	begun := time.Now()
	for ; !step(); time.Sleep(500 * time.Millisecond) {
		if time.Since(begun) > limit {
			c.t.Fatalf("not within %v: %s", limit, what)
		}
	}
	c.t.Logf("%s: %v", what, time.Since(begun))
}

func TestEntriesCrossASlowLink(t *testing.T) {
	withFarReplicas(t, slowLink, 0, func(c *simCluster, voter, a, b *testNode) {
		bytes := effort.Pick(4<<20, 24<<20)
		index := voter.putBulk(bytes)
		written := a.clock.Boot()
		c.within(timeToCarry(2*bytes), "both replicas catch up", func() bool {
			if l := a.r.lease.Period(); l.Start > written && a.opened.OpenedIndex() < index {
				c.t.Fatal("a replica has a lease for more than it has applied")
			}
			return min(a.opened.OpenedIndex(), b.opened.OpenedIndex()) >= index
		})
		c.until("their leases are renewed", func() bool { return a.r.Status().Lag < 2*time.Second })
	})
}

// One replica needs a snapshot, while the cluster writes and compacts its log. The other goes on reading.
func TestSnapshotCrossesASlowLinkBesidePolls(t *testing.T) {
	withFarReplicas(t, slowLink, 1, func(c *simCluster, voter, current, behind *testNode) {
		bytes := effort.Pick(4<<20, 24<<20)
		c.kill(behind.name)
		index := voter.putBulk(bytes)
		c.within(timeToCarry(bytes), "one replica catches up", func() bool {
			return current.opened.OpenedIndex() >= index
		})
		c.snapshot(voter.name)
		c.run(behind.name)
		reads, failed, said := 0, 0, ""
		c.within(10*time.Second+timeToCarry(bytes), "the other gets a lease", func() bool {
			if reads++; current.r.Confirm(context.Background()) != nil {
				failed++
			}
			said = cmp.Or(behind.r.Status().Receiving, said)
			if silence := behind.r.raft.LeaderSilence(); silence > voter.r.timing.Contact {
				c.t.Fatalf("it has not heard its leader for %v, so a failover could begin", silence)
			}
			if reads%10 == 0 {
				c.snapshot(voter.name)
				for i := range 3 {
					voter.put(fmt.Sprint("meanwhile-", reads, "-", i))
				}
			}
			return behind.r.Lease() == nil
		})
		newest := voter.opened.OpenedIndex()
		c.within(timeToCarry(bytes)/5, "it follows by the log, without a second snapshot", func() bool {
			return behind.opened.OpenedIndex() >= newest
		})
		if now := behind.r.Status().Receiving; !strings.Contains(said, "has 9") || now != "" {
			t.Errorf("near the end of the snapshot it said %q, and now it says %q", said, now)
		}
		if t.Logf("%d of %d reads at the other replica failed meanwhile", failed, reads); failed > reads/10 {
			t.Fail()
		}
	})
}

func TestCatchingUpOutlastsResets(t *testing.T) {
	withFarReplicas(t, slowLink, 0, func(c *simCluster, voter, a, b *testNode) {
		c.kill(a.name, b.name)
		const bytes = 4 << 20
		index := voter.putBulk(bytes)
		c.run(a.name)
		lastReset := time.Now()
		c.within(2*timeToCarry(bytes), "it catches up", func() bool {
			if time.Since(lastReset) > 20*time.Second {
				c.network.Reset(a.name)
				lastReset = time.Now()
			}
			return a.opened.OpenedIndex() >= index
		})
	})
}

// loseLargeCall starts a replica that lacks a large entry, and lets the call with that entry get no response.
func (c *simCluster) loseLargeCall(voter, replica *testNode) (index uint64) {
	c.kill(replica.name)
	index = voter.putBulk(1 << 20)
	var dropped atomic.Bool
	c.raft.SetFaults(func(m rafttest.Message) rafttest.Fate {
		return rafttest.Fate{Drop: m.To == replica.name && m.Bytes > fsm.MaxBody && !dropped.Swap(true)}
	})
	c.run(replica.name)
	c.until("the call is lost", dropped.Load)
	return index
}

// On a fast link, a large call gets hardly more time than a small one.
func TestLostLargeCallIsRepeatedSoon(t *testing.T) {
	withFarReplicas(t, simnet.Link{}, 0, func(c *simCluster, voter, a, _ *testNode) {
		index := c.loseLargeCall(voter, a)
		c.within(15*time.Second, "it catches up", func() bool { return a.opened.OpenedIndex() >= index })
	})
}

// A link that queues each connection by itself is slow without delaying any heartbeat. The calls then get minutes. If
// one is lost in an outage, the follower must not wait for that long.
func TestLargeCallsOnALinkWithoutASharedQueue(t *testing.T) {
	withFarReplicas(t, simnet.Link{}, 0, func(c *simCluster, voter, a, _ *testNode) {
		c.raft.SetFaults(func(m rafttest.Message) rafttest.Fate {
			const bytesPerSecond = 32 << 10
			if m.To == a.name && m.Bytes > fsm.MaxBody {
				return rafttest.Fate{Hold: time.Duration(m.Bytes) * time.Second / bytesPerSecond}
			}
			return rafttest.Fate{}
		})
		c.kill(a.name)
		index := voter.putBulk(4 << 20)
		c.run(a.name)
		c.within(3*time.Minute, "it catches up", func() bool { return a.opened.OpenedIndex() >= index })

		index = c.loseLargeCall(voter, a)
		c.raft.SetFaults(func(m rafttest.Message) rafttest.Fate { return rafttest.Fate{Drop: m.To == a.name} })
		time.Sleep(time.Second)
		c.raft.SetFaults(nil)
		c.within(15*time.Second, "it is back after an outage", func() bool { return a.opened.OpenedIndex() >= index })
	})
}

// The majority needs a voter that takes in many entries. Its heartbeats must not be late enough to depose the leader.
func TestCatchingUpKeepsTheLeader(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 3, func(c *simCluster) {
		c.useDefaultTiming()
		c.run()
		leader := c.settled()
		behind, other := c.others(leader)[0], c.others(leader)[1]
		c.kill(behind.name)
		index := leader.putBulk(24 << 20)
		c.network.Set(leader.name, behind.name, simnet.Link{Rate: 20_000, Latency: 10 * time.Millisecond})
		c.run(behind.name)
		time.Sleep(2 * time.Second) // The leader finds the link's rate.
		c.kill(other.name)
		term := leader.r.raft.CurrentTerm()
		c.within(20*time.Second, "it catches up", func() bool { return behind.opened.OpenedIndex() >= index })
		if now := leader.r.raft.CurrentTerm(); now != term {
			t.Errorf("it took from term %d to %d", term, now)
		}
	})
}

// A replica is always seconds behind a cluster that keeps writing, so it never reaches the index of a poll in time.
func TestLaggingNodeKeepsItsLease(t *testing.T) {
	withFarReplicas(t, simnet.Link{}, 0, func(c *simCluster, voter, a, _ *testNode) {
		const lag = 2 * time.Second
		c.raft.SetFaults(func(m rafttest.Message) rafttest.Fate {
			if m.To == a.name && m.Kind == rafttest.Entries {
				return rafttest.Fate{Hold: lag}
			}
			return rafttest.Fate{}
		})
		for begun := time.Now(); time.Since(begun) < 30*time.Second; time.Sleep(200 * time.Millisecond) {
			voter.put(fmt.Sprint(time.Since(begun)))
		}
		if age := a.clock.Boot() - a.r.lease.Period().Start; age < lag || age > 10*time.Second {
			t.Errorf("its lease is %v old", age)
		}
	})
}

// The leader's machine loses power in the middle of a snapshot. The follower that was reading it has to vote.
func TestLeaderFallsSilentInASnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 3, func(c *simCluster) {
		c.useDefaultTiming()
		for _, n := range c.nodes {
			n.timing.TrailingLogs = 1
		}
		c.run()
		leader := c.settled()
		behind := c.others(leader)[0]
		c.kill(behind.name)
		leader.putBulk(1 << 20)
		c.snapshot(leader.name)
		c.network.Set(leader.name, behind.name, simnet.Link{Rate: 1000, Latency: 30 * time.Millisecond})
		var arriving atomic.Bool
		c.raft.SetFaults(func(m rafttest.Message) rafttest.Fate {
			arriving.Store(arriving.Load() || m.Kind == rafttest.Snapshot)
			return rafttest.Fate{}
		})
		c.run(behind.name)
		c.until("the snapshot begins to arrive", arriving.Load)
		c.network.Silence(leader.name, true)
		c.leader(leader.name)
	})
}
