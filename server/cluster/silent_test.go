package cluster

import (
	"context"
	"crypto/rand"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
)

// withThree runs f on a settled cluster with the default timeouts of Raft.
func withThree(t *testing.T, f func(c *simCluster, leader, follower, victim *testNode)) {
	t.Parallel()
	simulate(t, 1, 3, func(c *simCluster) {
		for _, n := range c.nodes {
			n.timing.HeartbeatTimeout, n.timing.ElectionTimeout, n.timing.LeaderTick, n.timing.Contact = 0, 0, 0, 0
		}
		c.run()
		leader := c.settled()
		time.Sleep(2 * maxSilence)
		f(c, leader, c.others(leader)[0], c.others(leader)[1])
	})
}

const noDelay = 50 * time.Millisecond

// revoke makes a change with the default wait. It must end within limit, and name the given nodes.
func (n *testNode) revoke(limit time.Duration, want ...string) fsm.Outcome {
	n.c.t.Helper()
	out, began := n.put(rand.Text()), time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	got, all := n.r.AwaitPresent(ctx, out.Index)
	if took := time.Since(began); took > limit || !slices.Equal(got, want) || all != (want == nil) {
		n.c.t.Errorf("%s names %v after %v, want %v within %v", n.name, got, took, want, limit)
	}
	return out
}

func (n *testNode) wantUnreachable(want ...string) {
	n.c.t.Helper()
	members, _ := n.r.Members(context.Background())
	for _, m := range members {
		if m.Unreachable != slices.Contains(want, m.Name) {
			n.c.t.Errorf("%s: unreachable is %v", m.Name, m.Unreachable)
		}
	}
}

func TestSilentNodeIsSkippedUntilItReturns(t *testing.T) {
	withThree(t, func(c *simCluster, leader, follower, victim *testNode) {
		c.cut(victim.name, true, true, true)
		time.Sleep(maxSilence + noDelay)
		leader.revoke(noDelay, victim.name)
		out := follower.revoke(noDelay, victim.name)
		follower.wantUnreachable(victim.name)
		c.wantAwaited(follower, victim.name)

		c.heal()
		c.until("the node is back", func() bool { return victim.opened.OpenedIndex() >= out.Index })
		time.Sleep(noDelay)
		follower.wantUnreachable()
		victim.opened.held.Store(out.Index)
		time.AfterFunc(time.Second, func() { victim.opened.held.Store(0) })
		if out := follower.revoke(maxSilence); victim.opened.OpenedIndex() < out.Index {
			c.t.Error("the node was not awaited after its return")
		}
	})
}

func TestNewLeaderSkipsACrashedOne(t *testing.T) {
	withThree(t, func(c *simCluster, leader, follower, _ *testNode) {
		c.kill(leader.name)
		c.leader(leader.name)
		time.Sleep(maxSilence + noDelay)
		follower.revoke(noDelay, leader.name)
		time.Sleep(testBound)
		follower.revoke(noDelay) // Its lease has ended.
	})
}

func TestPausedNodeIsAwaited(t *testing.T) {
	withThree(t, func(c *simCluster, _, follower, victim *testNode) {
		c.silence(victim.name, true)
		time.AfterFunc(1600*time.Millisecond, func() { c.silence(victim.name, false) })
		time.Sleep(1500 * time.Millisecond)
		if out := follower.revoke(time.Second); victim.opened.OpenedIndex() < out.Index {
			c.t.Error("the node serves without the change")
		}
	})
}

func TestRollingRestartDelaysNoChange(t *testing.T) {
	withThree(t, func(c *simCluster, leader, follower, victim *testNode) {
		for _, n := range []*testNode{victim, leader} {
			stopped := n.r
			if n.stop(); stopped.Lease() == nil {
				c.t.Errorf("%s has kept its lease", n.name)
			}
			follower.revoke(noDelay)
			c.wantAwaited(follower)
			n.start()
			c.settled()
		}
		c.kill(leader.name) // It has a new lease.
		c.wantAwaited(follower, leader.name)
	})
}

func TestReturnedLeaseEndsARunningWait(t *testing.T) {
	withThree(t, func(_ *simCluster, _, follower, victim *testNode) {
		victim.opened.held.Store(victim.opened.OpenedIndex())
		time.AfterFunc(500*time.Millisecond, victim.r.returnLease)
		follower.revoke(time.Second)
	})
}

func TestDrainingNodeIsAwaited(t *testing.T) {
	withThree(t, func(c *simCluster, _, follower, victim *testNode) {
		victim.r.Resign(c.t.Context())
		time.Sleep(2 * maxPoll)
		c.cut(victim.name, true, true, true)
		c.wantAwaited(follower, victim.name)
		if err := victim.r.Lease(); err != nil {
			c.t.Error(err)
		}
	})
}

func TestNodeWithFullDiskIsSkippedButStillAsked(t *testing.T) {
	withThree(t, func(c *simCluster, _, follower, victim *testNode) {
		victim.faults.set(nil, syscall.ENOSPC)
		follower.revoke(4*noDelay, victim.name)
		for range 10 {
			time.Sleep(time.Second)
			follower.revoke(noDelay, victim.name)
			follower.wantUnreachable()
		}
		c.wantAwaited(follower, victim.name)
	})
}

func TestQuarantinedNodeIsNotAwaited(t *testing.T) {
	withThree(t, func(_ *simCluster, _, follower, victim *testNode) {
		victim.opened.held.Store(victim.opened.OpenedIndex())
		victim.r.quarantine("its state differs")
		follower.revoke(noDelay)
	})
}
