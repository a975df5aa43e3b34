package cluster

import (
	"context"
	"sync"
	"testing"
	"time"
)

// confirmFor calls Confirm on n from the given number of callers, each without a pause, for span of simulated time. It
// returns the number of confirmations, and the number of calls that n has sent meanwhile.
func (c *simCluster) confirmFor(n *testNode, callers int, span time.Duration) (confirmed, calls int) {
	before, end := n.transport.Stats().CallsSent, time.Now().Add(span)
	counts := make([]int, callers)
	var group sync.WaitGroup
	for i := range counts {
		group.Go(func() {
			for ; time.Now().Before(end); counts[i]++ {
				if err := n.r.Confirm(context.Background()); err != nil {
					c.t.Error(err)
					return
				}
			}
		})
	}
	group.Wait()
	for _, count := range counts {
		confirmed += count
	}
	return confirmed, int(n.transport.Stats().CallsSent - before)
}

func TestOneReaderDoesNotWaitAndACrowdSharesPolls(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 3, func(c *simCluster) {
		c.run()
		follower := c.others(c.settled())[0]
		const gaps = 40
		span := gaps * follower.r.timing.PollGap
		// A poll and its round take four packets, which is about half of PollGap in the simulated network.
		if confirmed, _ := c.confirmFor(follower, 1, span); confirmed < gaps*3/2 {
			c.t.Errorf("one caller got %d confirmations in %v", confirmed, span)
		}
		if confirmed, calls := c.confirmFor(follower, 64, span); calls >= gaps*3/2 || confirmed < 30*gaps {
			c.t.Errorf("64 callers got %d confirmations from %d calls in %v", confirmed, calls, span)
		}
	})
}

// The polls of a leader that is the only voter take no time, so only the pace limits them.
func TestPollsAreLimitedByTheSizeOfTheCluster(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 1, func(c *simCluster) {
		c.run()
		leader := c.settled()
		for members := 1; members <= 3; members++ {
			if members > 1 {
				replica := c.add(names(members)[members-1])
				replica.replica = true
				if _, err := leader.r.Allow(context.Background(), replica.name); err != nil {
					c.t.Fatal(err)
				}
				c.run(replica.name)
				c.until("the replica is a member", func() bool { return len(leader.r.raft.Servers()) == members })
			}
			const polls = 500
			began := time.Now()
			for range polls {
				if err := leader.r.Confirm(context.Background()); err != nil {
					c.t.Fatal(err)
				}
			}
			want := time.Duration(polls*members) * pollShare
			if took := time.Since(began); (took - want).Abs() > 2*leader.r.timing.PollGap {
				c.t.Errorf("with %d members, %d polls took %v of simulated time, want %v", members, polls, took, want)
			}
		}
	})
}
