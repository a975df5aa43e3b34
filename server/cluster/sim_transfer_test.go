package cluster

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestFailedHandOversLeaveTheLeaderWorking(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(c *simCluster, name string){
		"dead and behind": func(c *simCluster, name string) {
			c.kill(name)
			c.write("without it")
			time.Sleep(time.Second)
		},
		"silent and up to date": func(c *simCluster, name string) { c.cut(name, true, true, true) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, 3, func(c *simCluster) {
				c.run()
				leader := c.settled()
				away := c.others(leader)[0]
				to := raft.Server{ID: raft.ServerID(away.r.nodeID), Address: raft.ServerAddress(away.name)}
				c.writeEverywhere("before")
				lose(c, away.name)
				for range 2 {
					if leader.r.raft.Transfer(context.Background(), to) == nil {
						c.t.Fatal("a node that is away has taken over")
					}
					time.Sleep(100 * time.Millisecond)
				}
				if err := leader.r.raft.Barrier(time.Second).Error(); err != nil {
					c.t.Fatalf("the leader takes no entry: %v", err)
				}
				c.kill(away.name) // This also drops the requests in flight.
				c.heal()
				c.waitAllVoters()
				// A request that was still dialing may have caused an election.
				if leader = c.settled(); leader == away {
					other := c.others(away)[0]
					to = raft.Server{ID: raft.ServerID(other.r.nodeID), Address: raft.ServerAddress(other.name)}
				}
				if err := leader.r.raft.Transfer(context.Background(), to); err != nil {
					c.t.Fatalf("once it is back: %v", err)
				}
			})
		})
	}
}

// A successor with a slow disk receives heartbeats while it stands for election, and falls behind. Its vote is then
// needed to elect another node.
func TestFailedSuccessorVotesForAnother(t *testing.T) {
	t.Parallel()
	stood := false
	scenario := func(c *simCluster) {
		c.run()
		leader := c.settled()
		slow, other := c.others(leader)[0], c.others(leader)[1]
		c.writeEverywhere("before")
		term, stored := leader.r.raft.CurrentTerm(), make(chan struct{})
		store := sync.OnceFunc(func() { close(stored) })
		defer store()
		slow.faults.term.Store(&stored)
		failed := leader.r.raft.Transfer(context.Background(), raft.Server{ID: raft.ServerID(slow.r.nodeID), Address: raft.ServerAddress(slow.name)})
		c.until("a write without it", func() bool { return c.try(context.Background(), leader, "meanwhile") == nil })
		c.kill(leader.name)
		noted, _ := slow.r.raft.LeaderWithID()
		named := slow.r.Status().LeaderName
		stood = slow.r.raft.State() == raft.Candidate
		store()
		if !stood {
			return
		}
		if failed == nil || string(noted) != leader.name {
			c.t.Fatalf("Raft no longer makes this mistake: the transfer says %v, and the candidate follows %q", failed, noted)
		}
		if named != "" {
			c.t.Errorf("a candidate says that %s leads", named)
		}
		if next := c.leader(); next != other {
			c.t.Errorf("%s leads without the last write", next.name)
		}
		if now := other.r.raft.CurrentTerm(); now > term+2 { // one term for the transfer and one for the election
			c.t.Errorf("it took from term %d to %d", term, now)
		}
	}
	// Raft makes the successor a candidate before it notes the transfer. A heartbeat between those steps makes it a
	// follower again, and the scenario has to start over.
	for range 3 {
		if simulate(t, 1, 3, scenario); stood {
			return
		}
	}
	t.Error("the successor never stood for election")
}
