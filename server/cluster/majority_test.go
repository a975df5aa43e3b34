package cluster

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

var ordersThatTakeAVote = map[string]func(r *Node, name string) (uint64, error){
	"remove": func(r *Node, name string) (uint64, error) { return r.Remove(context.Background(), name) },
	"demote": func(r *Node, name string) (uint64, error) { return r.SetVote(context.Background(), name, false) },
}

// threeVoters runs f on a settled cluster whose leader has fresh reports of both followers.
func threeVoters(t *testing.T, f func(c *simCluster, leader, first, second *testNode)) {
	simulate(t, 1, 3, func(c *simCluster) {
		c.run(names(3)...)
		leader := c.settled()
		first, second := c.others(leader)[0], c.others(leader)[1]
		c.until("all are healthy", func() bool {
			return memberOf(t, leader, first.name).Healthy && memberOf(t, leader, second.name).Healthy
		})
		f(c, leader, first, second)
	})
}

func TestVoterStaysRightAfterAnotherDied(t *testing.T) {
	for verb, order := range ordersThatTakeAVote {
		for _, target := range []string{"follower", "leader", "survivor of the leader"} {
			t.Run(verb+" "+target, func(t *testing.T) {
				threeVoters(t, func(c *simCluster, leader, healthy, dead *testNode) {
					switch target {
					case "leader":
						healthy = leader
					case "survivor of the leader":
						dead = leader
					}
					c.kill(dead.name)
					asker := c.leader(dead.name)
					if target == "follower" {
						asker = healthy // A follower has to forward the request.
					}
					_, err := order(asker.r, healthy.name)
					wantKind(c.t, err, rpc.KindRefused)
					if e, ok := err.(*rpc.Error); !ok || !strings.HasSuffix(e.Msg, dead.name) {
						c.t.Errorf("the refusal does not name the dead node: %v", err)
					}
					c.write("with two")
					if n, _, _ := membership.Find(asker.opened.f.View(), healthy.name); n.Removed || n.Demoted {
						c.t.Fatalf("the refused order took effect: %+v", n)
					}
					for _, name := range []string{dead.name, healthy.name} { // Follow the advice in the error.
						if _, err := order(c.leader(dead.name).r, name); err != nil {
							c.t.Fatal(err)
						}
					}
				})
			})
		}
	}
}

// Both followers are removed at once. If both were banned before either left the configuration, nobody could lead.
func TestConcurrentRemovalsKeepAMajority(t *testing.T) {
	threeVoters(t, func(c *simCluster, leader, first, second *testNode) {
		var wg sync.WaitGroup
		for _, n := range []*testNode{first, second} {
			wg.Go(func() {
				if _, err := leader.r.Remove(context.Background(), n.name); err != nil {
					c.t.Error(err)
				}
			})
		}
		wg.Wait()
		if voters := leader.r.raft.Voters(); len(voters) != 1 {
			c.t.Errorf("the voters are %v", voters)
		}
		leader.put("alone")
	})
}

// A voter dies after the member record is written but before Raft's configuration is updated.
func TestRecordedChangeIsNotReportedAsFailed(t *testing.T) {
	threeVoters(t, func(c *simCluster, leader, demoted, dead *testNode) {
		c.kill(dead.name)
		v := leader.opened.f.View()
		n, revision, _ := membership.Find(v, demoted.name)
		n.Demoted = true
		if _, err := leader.r.writeNodeRecord(context.Background(), v, n, revision, "node.demoted"); err != nil {
			c.t.Fatal(err)
		}
		if _, err := leader.r.SetVote(context.Background(), demoted.name, false); err != nil {
			c.t.Errorf("repeating a change that was made: %v", err)
		}
		c.write("the vote stays while it is needed")
		c.run(dead.name)
		c.until("the vote goes", func() bool { return len(c.leader().r.raft.Voters()) == 2 })
	})
}

func TestDeadNodeIsNotPromoted(t *testing.T) {
	threeVoters(t, func(c *simCluster, leader, first, second *testNode) {
		for _, n := range []*testNode{first, second} {
			if _, err := leader.r.SetVote(context.Background(), n.name, false); err != nil {
				c.t.Fatal(err)
			}
		}
		c.kill(first.name)
		s, _ := leader.r.raftServer(first.name)
		g, base := leader.r.leadership.Load(), leader.r.raft.ConfigIndex()
		wantKind(c.t, leader.r.applyChange(context.Background(), g, base, configChange{s, promote}), rpc.KindRefused)
		if s, _ = leader.r.raftServer(first.name); s.Suffrage == raft.Voter {
			c.t.Fatal("a dead node got a vote")
		}
		leader.put("alone")
	})
}
