package cluster

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

func TestAwaitAllHealthy(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start()
		c.settled()
		for _, n := range c.nodes {
			out := n.put("on " + n.name)
			ctx, cancel := context.WithTimeout(context.Background(), patience)
			awaiting, err := n.r.AwaitAll(ctx, out.Index)
			cancel()
			if err != nil || len(awaiting) > 0 {
				t.Fatalf("awaiting %v, %v", awaiting, err)
			}
			for _, m := range c.nodes {
				if m.opened.OpenedIndex() < out.Index {
					t.Fatalf("%s has not opened what was awaited", m.name)
				}
			}
		}
	})
}

func TestConcurrentWaitsShareTheirCalls(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		const callers = 200
		c := newCluster(t, names(3)...)
		c.start()
		leader := c.settled()
		asking, asked := c.others(leader)[0], c.others(leader)[1]
		out := asking.put("x")
		// On a busy machine a round can run out of time, after which each caller asks alone.
		c.until("the callers share their calls", func() bool {
			before := asked.opened.waits.Load()
			var wg sync.WaitGroup
			for range callers {
				wg.Go(func() {
					awaiting, err := asking.r.AwaitAll(t.Context(), out.Index)
					if err != nil || len(awaiting) > 0 || asked.opened.OpenedIndex() < out.Index {
						t.Errorf("awaiting %v, %v", awaiting, err)
					}
				})
			}
			wg.Wait()
			return asked.opened.waits.Load()-before < callers/4
		})
	})
}

func TestAwaitAllNamesTheCutOff(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start()
		c.settled()
		f := c.follower()
		c.isolate(f.name, true)
		other := c.leader(f.name)
		for _, n := range c.nodes {
			if n != f && n != other {
				other = n // a follower, which has to ask the leader
			}
		}
		out := other.put("revoked")
		c.until("the cut-off member alone is awaited", func() bool {
			ctx, cancel := context.WithTimeout(context.Background(), 300*time.Millisecond)
			defer cancel()
			awaiting, err := other.r.AwaitAll(ctx, out.Index)
			if err != nil || len(awaiting) == 0 {
				t.Fatalf("awaiting %v, %v; want %s", awaiting, err, f.name)
			}
			return slices.Equal(awaiting, []string{f.name})
		})
		if f.r.Lease() != nil {
			t.Fatal("the cut-off member has no lease; the test shows nothing")
		}
		c.pass(testBound + membership.MaxClockDrift(testBound))
		if awaiting, err := other.r.AwaitAll(context.Background(), out.Index); err != nil || len(awaiting) > 0 {
			t.Fatalf("awaiting %v, %v", awaiting, err)
		}
		if f.opened.OpenedIndex() < out.Index && f.r.Lease() == nil {
			t.Fatal("a member that has not opened the index still has its lease")
		}
	})
}

func TestAwaitAllHeldAndSealed(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start()
		c.settled()
		f := c.follower()
		f.opened.held.Store(f.opened.OpenedIndex())
		out := c.leader().put("x")
		ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
		defer cancel()
		if awaiting, err := c.leader().r.AwaitAll(ctx, out.Index); err != nil ||
			!slices.Equal(awaiting, []string{f.name}) {
			t.Fatalf("awaiting %v, %v; want %s", awaiting, err, f.name)
		}
		before := f.r.lease.Ask(f.r.Bound)
		f.opened.sealed.Store(true)
		if awaiting, err := c.leader().r.AwaitAll(context.Background(), out.Index); err != nil || len(awaiting) > 0 {
			t.Fatalf("awaiting %v, %v, with a sealed member", awaiting, err)
		}
		if f.r.Lease() == nil {
			t.Fatal("a member that reported itself sealed kept its lease")
		}
		// A poll that was sent before the node reported itself sealed yields no lease, even if the node has been
		// unsealed since.
		f.opened.sealed.Store(false)
		if f.r.lease.Renew(before, func() bool { return true }) {
			t.Fatal("a poll from before the seal renewed the lease")
		}
	})
}

func TestAwaitAllCountsTheRemoved(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start()
		c.settled()
		f := c.follower()
		c.isolate(f.name, true)
		leader := c.leader(f.name)
		if _, err := leader.r.Remove(context.Background(), f.name); err != nil {
			t.Fatal(err)
		}
		out := leader.put("revoked")
		ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
		defer cancel()
		if awaiting, err := leader.r.AwaitAll(ctx, out.Index); err != nil || !slices.Equal(awaiting, []string{f.name}) {
			t.Fatalf("awaiting %v, %v; want the removed %s", awaiting, err, f.name)
		}
		c.pass(testBound + membership.MaxClockDrift(testBound))
		if awaiting, err := leader.r.AwaitAll(context.Background(), out.Index); err != nil || len(awaiting) > 0 {
			t.Fatalf("awaiting %v, %v", awaiting, err)
		}
		if f.r.Lease() == nil {
			t.Fatal("the removed member still has its lease")
		}
	})
}

// A removed node that is reachable is notified and stops serving, so nobody has to wait for its lease to expire.
func TestRemovedNodeLeaves(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start()
		c.settled()
		f := c.follower()
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		index, err := c.leader().r.Remove(ctx, f.name)
		if err != nil {
			t.Fatal(err)
		}
		if awaiting, err := c.leader(f.name).r.AwaitAll(ctx, index); err != nil || len(awaiting) > 0 {
			t.Fatalf("awaiting %v, %v", awaiting, err)
		}
		if f.r.Lease() == nil {
			t.Fatal("the removed node has its lease still")
		}
		if f.heard.of(EventRemoved) != EventRemoved {
			t.Fatal("the removed node does not ask to be sealed")
		}
		if _, err := f.r.AwaitAll(ctx, index); err != nil {
			t.Fatalf("asked on the removed node: %v", err)
		}
		if _, err := f.r.Propose(ctx, f.txn("x", []byte("x"))); rpc.KindOf(err) != rpc.KindNoMember {
			t.Fatalf("a change on the removed node, which another can make: %v", err)
		}
	})
}

// A replaced incarnation may still hold a lease, even if log time has stood still for long because nothing was written.
func TestAwaitAllCountsTheReplacedAfterIdleTime(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start()
		old := c.settled() // The next leader has never been polled by this node.
		c.pass(5 * testBound)
		c.until("leases after the idle time", func() bool {
			for _, n := range c.nodes {
				if n.r.Lease() != nil {
					return false
				}
			}
			return true
		})
		c.isolate(old.name, true)
		next := c.leader(old.name)
		twin := old.r.id.record()
		twin.NodeID = "00000000000000000000000000000001"
		c.until("the old incarnation is replaced", func() bool {
			return next.r.join(context.Background(), twin) == nil
		})
		if old.r.Lease() != nil {
			t.Fatal("the replaced incarnation has no lease; the test shows nothing")
		}
		awaited := func() bool {
			return slices.ContainsFunc(next.r.leaseHolders(next.r.leadership.Load()), func(h leaseHolder) bool {
				return h.id == old.r.nodeID
			})
		}
		next.put("revoked")
		if !awaited() {
			t.Fatal("the replaced incarnation has its lease and is not awaited")
		}
		c.pass(2 * testBound)
		next.put("later")
		if awaited() {
			t.Fatal("the replaced incarnation is awaited for ever")
		}
	})
}

// forget resets leader n so that it knows only its own bound and no reports from members.
func (n *testNode) forget(bound time.Duration) {
	n.bound.Store(int64(bound))
	n.r.longBound.Note(0, n.clock.Boot()+24*time.Hour) // By then every bound has run out.
	g := n.r.leadership.Load()
	g.mu.Lock()
	defer g.mu.Unlock()
	clear(g.members)
	g.electedAt = n.clock.Boot() - time.Second
}

// The longest possible lease is known from the settings, so the leader must decrypt them before it starts counting.
func TestAwaitAllOpensBeforeItCounts(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start()
		leader := c.settled()
		far, near := c.others(leader)[0], c.others(leader)[1]
		c.isolate(far.name, true)
		near.bound.Store(int64(time.Millisecond))
		leader.opened.held.Store(leader.opened.OpenedIndex())
		out := near.put("a longer bound")
		leader.forget(time.Millisecond)
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		result := make(chan []string, 1)
		go func() {
			awaiting, _ := leader.r.allMembers.awaitAll(ctx, out.Index)
			result <- awaiting
		}()
		c.until("the leader has applied it", func() bool { return leader.opened.f.View().Index() >= out.Index })
		select {
		case awaiting := <-result:
			t.Fatalf("awaiting %v, before the leader has opened it", awaiting)
		case <-time.After(100 * time.Millisecond):
		}
		leader.bound.Store(int64(testBound))
		leader.opened.held.Store(0)
		c.until("the others are done", func() bool {
			return leader.opened.OpenedIndex() >= out.Index && near.opened.OpenedIndex() >= out.Index
		})
		select {
		case awaiting := <-result:
			t.Fatalf("awaiting %v; the cut-off member has a lease under the bound that was just opened", awaiting)
		case <-time.After(100 * time.Millisecond):
		}
		cancel()
		if awaiting := <-result; !slices.Contains(awaiting, far.name) {
			t.Fatalf("awaiting %v, want %s", awaiting, far.name)
		}
	})
}

// A bound that one member reported may apply to other members too.
func TestLongestBoundOfTheReports(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start()
		leader := c.settled()
		far, near := c.others(leader)[0], c.others(leader)[1]
		near.bound.Store(int64(time.Second))
		c.isolate(far.name, true)
		leader.forget(time.Second)
		q := pollRequest{Bound: testBound.Milliseconds(), Sent: int64(near.clock.Boot())}
		if _, err := leader.r.servePoll(context.Background(), peerOf(near, near.r.nodeID), q); err != nil {
			t.Fatal(err)
		}
		for _, h := range leader.r.leaseHolders(leader.r.leadership.Load()) {
			if h.id == far.r.nodeID && h.leaseEnd-leader.clock.Boot() < testBound/2 {
				t.Fatalf("the unheard member is awaited for %v", h.leaseEnd-leader.clock.Boot())
			}
		}
	})
}

// A sealed node does not know the current bound and takes no lease, so the bound that it reports must not delay anyone.
func TestSealedNodesLengthenNoBound(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		const bound = time.Second
		c := newCluster(t, names(3)...)
		for _, n := range c.nodes {
			n.bound.Store(int64(bound))
		}
		c.start()
		c.settled()
		// Simulate a restart, after which the node knows only the default bound until it is unsealed.
		for _, n := range c.nodes {
			n.opened.sealed.Store(true)
			n.bound.Store(int64(testBound))
			c.until("a report of the sealed node", func() bool {
				_, err := n.r.polls.Ask(context.Background())
				return err == nil
			})
			n.bound.Store(int64(bound))
			n.opened.sealed.Store(false)
		}
		c.settled()
		for _, n := range c.nodes {
			newly := &leadership{electedAt: n.clock.Boot(), members: map[string]*contact{}}
			for _, h := range n.r.leaseHolders(newly) {
				if wait := h.leaseEnd - newly.electedAt; wait > 2*bound {
					t.Errorf("%s, just elected, awaits %s for %v under a bound of %v", n.name, h.name, wait, bound)
				}
			}
		}
	})
}

// After a member reports a lower bound, the leader still waits for any lease that the member may hold.
func TestLoweredBound(t *testing.T) {
	const long, short, contactTime = time.Minute, time.Second, 5 * time.Second
	g := &leadership{members: map[string]*contact{}}
	ms := func(d time.Duration) int64 { return d.Milliseconds() }
	g.recordPoll("a", pollRequest{Bound: ms(long), Sent: 1}, 0, contactTime)
	g.recordPoll("a", pollRequest{Bound: ms(short), Sent: 3}, time.Second, contactTime)
	if until := g.members["a"].lease.End(); until != time.Second+short+membership.MaxClockDrift(short) {
		t.Errorf("a report shortened the lease to %v", until)
	}
	// an older poll that arrives late
	g.recordPoll("a", pollRequest{Bound: ms(long), Sent: 2}, 2*time.Second, contactTime)
	if until := g.members["a"].lease.End(); until < 2*time.Second+long {
		t.Errorf("an overtaken report counts to %v only", until)
	}
	g.recordPoll("a", pollRequest{Bound: ms(short), Sent: 2}, 2*time.Second, contactTime)
	if until := g.members["a"].lease.End(); until < 2*time.Second+long {
		t.Errorf("an overtaken shorter report shortened the lease to %v", until)
	}
}
