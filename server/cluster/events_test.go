package cluster

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// events records the events that a node reported, in order.
type events struct {
	mu  sync.Mutex
	all []Event // guarded by mu
}

func (e *events) add(one Event) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.all = append(e.all, one)
}

// of returns, in order, the reported events whose names are in some. An event about a member includes the member's
// name.
func (e *events) of(some ...string) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	var names []string
	for _, one := range e.all {
		if slices.Contains(some, one.Name) {
			names = append(names, strings.TrimSpace(one.Name+" "+one.Member))
		}
	}
	return strings.Join(names, ", ")
}

// waitForEvent waits until want is the last of the events in some that n has reported, and checks that no event was
// reported twice. On a busy machine, other events may have come first.
func (c *testCluster) waitForEvent(n *testNode, want string, some ...string) {
	c.t.Helper()
	c.until(n.name+" tells "+want, func() bool { return strings.HasSuffix(n.heard.of(some...), want) })
	all := strings.Split(n.heard.of(some...), ", ")
	if once := slices.Compact(slices.Clone(all)); len(once) != len(all) {
		c.t.Errorf("%s has told %q", n.name, all)
	}
}

// Each change of a node's role or state is reported once, however often it is polled.
func TestEvents(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start()
		old := c.settled()
		leaderships := []string{EventElected, EventDeposed}
		c.until("the leader says so", func() bool {
			return strings.HasSuffix(old.heard.of(leaderships...), EventElected)
		})

		f := c.follower()
		lease := []string{EventLeaseLost, EventLeaseRegained}
		c.isolate(f.name, true)
		c.until("the lost leader is noticed", func() bool { return f.r.raft.LeaderName() == "" })
		c.pass(testBound)
		c.waitForEvent(f, EventLeaseLost, lease...)
		c.isolate(f.name, false)
		c.waitForEvent(f, EventLeaseRegained, lease...)
		before := f.heard.of(lease...)
		f.opened.sealed.Store(true)
		c.pass(testBound)
		c.until("the sealed node looks", func() bool { return f.r.Lease() != nil })
		// One goroutine reports both clock and lease events, so after these events it has seen that the node is sealed.
		clock := []string{EventClockOff, EventClockWell}
		f.clock.wall.Add(int64(time.Hour))
		c.waitForEvent(f, EventClockOff, clock...)
		f.clock.wall.Add(-int64(time.Hour))
		c.waitForEvent(f, EventClockWell, clock...)
		f.opened.sealed.Store(false)
		c.until("the node has a lease", func() bool { return f.r.Lease() == nil })
		if now := f.heard.of(lease...); now != before {
			t.Errorf("a sealed node tells of its lease: %s, and before %s", now, before)
		}

		disk := []string{EventDiskTrouble, EventDiskWell}
		leader := c.leader()
		hang := make(chan struct{})
		leader.faults.set(hang, nil)
		if _, err := leader.r.Propose(context.Background(), leader.txn("stuck", []byte("stuck"))); err == nil {
			t.Fatal("a hung node wrote")
		}
		c.waitForEvent(leader, EventDiskTrouble, disk...)
		c.leader(leader.name)
		leader.faults.set(nil, nil)
		close(hang)
		c.waitForEvent(leader, EventDiskWell, disk...)
		c.until("its leadership is over", func() bool {
			return strings.HasSuffix(leader.heard.of(leaderships...), EventDeposed)
		})
		leader.faults.set(nil, errors.New("input/output error"))
		_, _ = leader.r.Propose(context.Background(), leader.txn("failed", []byte("failed")))
		c.until("every leadership that began has an end but the last", func() bool {
			begun, ended := 0, 0
			for _, n := range c.nodes {
				begun += strings.Count(n.heard.of(EventElected), EventElected)
				ended += strings.Count(n.heard.of(EventDeposed), EventDeposed)
			}
			return begun == ended+1
		})
	})
}

// The leader reports changes of membership.
func TestMemberEvents(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start()
		leader := c.settled()
		f := c.follower()
		members := []string{EventJoined, EventReplaced, EventExpelled, EventAllowed, EventPromoted}
		all := func(want string) {
			t.Helper()
			c.until("the leader tells "+want, func() bool {
				return c.leader() == leader && strings.HasSuffix(leader.heard.of(members...), want)
			})
		}
		if _, err := leader.r.Remove(context.Background(), f.name); err != nil {
			t.Fatal(err)
		}
		all("MemberRemoved " + f.name)
		if _, err := leader.r.Allow(context.Background(), f.name); err != nil {
			t.Fatal(err)
		}
		f.stop()
		f.wipe()
		f.recertify()
		f.start()
		c.settled()
		all("MemberAllowed " + f.name + ", MemberReplaced " + f.name + ", MemberPromoted " + f.name)
	})
}

// A node whose state differs from the majority's reports that once.
func TestQuarantineEvent(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		bad := c.nodes["node2"]
		bad.mangle = corrupt
		for _, n := range c.nodes {
			n.timing.Checkpoint = 100 * time.Millisecond
		}
		c.start()
		c.settled()
		c.leader().put("bad")
		c.waitForEvent(bad, EventQuarantined, EventQuarantined)
		if e := bad.heard.of(EventSplit); e != "" {
			t.Error(e)
		}
	})
}
