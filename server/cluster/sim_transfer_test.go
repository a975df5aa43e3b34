package cluster

import (
	"context"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/server/cluster/rafttest"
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

// A successor is told to take over only after it has given up on its leader, and then hears one late heartbeat. It
// stays a candidate, and falls behind. Its vote is then needed to elect another node.
func TestFailedSuccessorVotesForAnother(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 3, func(c *simCluster) {
		c.run()
		leader := c.settled()
		successor, other := c.others(leader)[0], c.others(leader)[1]
		c.writeEverywhere("before")
		late, beatHeld := time.Now().Add(time.Second), false
		c.raft.SetFaults(func(m rafttest.Message) rafttest.Fate {
			switch {
			case m.From != leader.name || m.To != successor.name || m.Call || m.Response:
				return rafttest.Fate{}
			case m.Kind == rafttest.TimeoutNow:
				return rafttest.Fate{Hold: time.Until(late)}
			case m.Kind == rafttest.Heartbeat && !beatHeld:
				beatHeld = true
				return rafttest.Fate{Reset: true, Hold: time.Until(late) + time.Nanosecond}
			}
			return lose(true)
		})
		if leader.r.raft.Transfer(context.Background(), successor.server()) == nil {
			c.t.Fatal("the successor has taken over")
		}
		leader.put("meanwhile")
		time.Sleep(time.Until(late) + time.Millisecond)
		c.kill(leader.name)
		if noted, _ := successor.r.raft.LeaderWithID(); string(noted) != leader.name ||
			successor.r.raft.State() != raft.Candidate {
			c.t.Fatalf("Raft no longer makes this mistake: the %v follows %q", successor.r.raft.State(), noted)
		}
		if named := successor.r.Status().LeaderName; named != "" {
			c.t.Errorf("a candidate says that %s leads", named)
		}
		if next := c.leader(); next != other {
			c.t.Errorf("%s leads without the last write", next.name)
		}
	})
}
