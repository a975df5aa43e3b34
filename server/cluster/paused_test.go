package cluster

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/internal/testutil/simnet"
	"github.com/lockstep-kms/lockstep/server/cluster/consensus"
)

// pausedTimeout keeps a leader in office while it is cut off, as if its clock stood still.
const pausedTimeout = 20 * time.Second

// losses are the ways in which a node that has a saved image keeps its ID and loses data. They leave it stopped.
var losses = map[string]func(*simCluster, string){
	"old copy": (*simCluster).restore, "old image": (*simCluster).rewind, "lost log": (*simCluster).loseLog,
	"lost log beside a snapshot": func(c *simCluster, name string) {
		c.snapshot(name)
		c.loseLog(name)
	},
}

func (c *simCluster) loseLog(name string) {
	c.t.Helper()
	c.kill(name)
	c.waitDead(name)
	if err := os.Remove(filepath.Join(c.nodes[name].dir, "raft", "raft.db")); err != nil {
		c.t.Fatal(err)
	}
}

// eachForgetting runs f for each of the losses, on a running cluster whose nodes have outdated images.
func eachForgetting(t *testing.T, size int, f func(c *simCluster, forget func(name string))) {
	t.Parallel()
	for what, lose := range losses {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			simulate(t, 1, size, func(c *simCluster) {
				c.run()
				c.settled()
				for _, name := range names(size) {
					c.saveImage(name)
				}
				c.writeEverywhere("after the images")
				for _, n := range c.running() {
					c.waitRemembered(n)
				}

				f(c, func(name string) { lose(c, name) })
			})
		})
	}
}

// pauseAsLeader makes a node lead, and cuts it off without its noticing.
func (c *simCluster) pauseAsLeader(n *testNode) {
	c.t.Helper()
	c.kill(n.name)
	n.timing.HeartbeatTimeout = pausedTimeout
	n.timing.ElectionTimeout = pausedTimeout
	n.timing.LeaderLease = pausedTimeout
	c.run(n.name)
	n.timing = fastTiming()

	c.until(n.name+" leads", func() bool {
		_, _ = n.r.TransferLeadership(context.Background(), n.name) // It fails until the node has caught up.
		return n.r.Status().Leader
	})
	c.cut(n.name, true, true, true)
}

// resume reconnects a paused leader, which must neither commit nor confirm anything.
func (c *simCluster) resume(leader *testNode) {
	c.t.Helper()
	c.heal()
	for end := time.Now().Add(pausedTimeout / 2); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if c.try(context.Background(), leader, fmt.Sprint("stale ", time.Until(end))) == nil {
			c.t.Fatal("the deposed leader acknowledged a write, want an error")
		}
		if leader.r.Confirm(context.Background()) == nil {
			c.t.Fatal("the deposed leader confirmed a read, want an error")
		}
	}
}

// writeAt makes a write that a node acknowledges.
func (c *simCluster) writeAt(n *testNode, id string) {
	c.t.Helper()
	c.until("writing "+id, func() bool { return c.try(context.Background(), n, fmt.Sprint(id, time.Now())) == nil })
}

func TestPausedLeaderCommitsNothingWithAForgetfulNode(t *testing.T) {
	eachForgetting(t, 3, func(c *simCluster, forget func(string)) {
		paused := c.nodes["node1"]
		c.pauseAsLeader(paused)
		c.writeAt(c.nodes["node2"], "in a later term")
		forget("node3")
		c.kill("node2")

		c.run("node3")
		time.Sleep(simReportDelay) // Its first questions find nobody.
		c.resume(paused)
		c.until("the deposed leader steps down", func() bool { return c.leaders() == nil })

		c.kill(paused.name)
		c.waitAllVoters()
	})
}

// The voters that the copy knows are all with the paused leader, and remember nothing that it lacks.
func TestOldCopyAsksTheVotersThatItDoesNotKnow(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 5, func(c *simCluster) {
		paused := c.nodes["node1"]
		setVotes := func(votes bool) {
			for _, name := range []string{"node4", "node5"} {
				c.until("the vote of "+name+" changes", func() bool {
					_, err := paused.r.SetVote(context.Background(), name, votes)
					return err == nil && slices.Contains(paused.r.voterIDs(), c.nodes[name].r.nodeID) == votes
				})
			}
			c.writeEverywhere(fmt.Sprint("votes ", votes))
		}
		c.run()
		c.settled()
		setVotes(false)
		c.kill("node3")
		c.saveImage("node3")
		setVotes(true)

		c.pauseAsLeader(paused)
		c.cut("node2", true, true, true)
		c.run("node3")
		c.writeAt(c.nodes["node4"], "in a later term")
		c.kill("node4", "node5")
		c.restore("node3")

		c.run("node3")
		c.resume(paused)

		c.kill(paused.name)
		c.waitAllVoters()
	})
}

func TestForgetfulNodeVotesAgainWhileOneOfFiveIsDown(t *testing.T) {
	eachForgetting(t, 5, func(c *simCluster, forget func(string)) {
		c.kill("node5")
		forget("node4")
		c.run("node4")
		c.writeEverywhere("with three of five")
		c.waitSure("node4")

		c.kill("node3")
		c.writeEverywhere("with its vote")
	})
}

func TestOldCopyWithOutdatedMembersVotesAgain(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 3, func(c *simCluster) {
		c.run()
		c.settled()
		c.saveImage("node3")
		c.lose("node2")
		c.waitAllVoters()

		c.restore("node3")
		c.waitAllVoters()
		c.kill("node1")
		c.writeEverywhere("with its vote")
	})
}

func TestFailoverFreesAForgetfulNode(t *testing.T) {
	eachForgetting(t, 3, func(c *simCluster, forget func(string)) {
		intact := c.nodes["node1"]
		forget("node2")
		c.kill("node3")
		c.run("node2")

		c.waitForReason(intact.name, "fail over to the intact data of node1: 'lockstep operator failover --unseal'")
		c.mustNotElect(electionTime, "node3 was away")
		if why := c.nodes["node2"].r.Status().Reason; strings.Contains(why, "operator recover") {
			c.t.Errorf("got %q from the node that knows least, want no advice to recover", why)
		}

		a, err := intact.r.Failover(context.Background(), &FailoverRequest{}, func([]byte) error { return nil })
		if err != nil || a.From != intact.name || !slices.Equal(a.LeftBehind, []string{"node3"}) {
			c.t.Fatalf("got %+v, %v, want a failover from node1 that leaves only node3 behind", a, err)
		}
		c.writeEverywhere("after the failover")
		c.waitSure("node2")
		c.until("node2 votes", func() bool { return slices.Contains(intact.r.voterIDs(), c.nodes["node2"].r.nodeID) })
	})
}

// The survivor has heard of writes that only the gone node and the lost log had.
func TestFailoverFromAShorterLogFreesAForgetfulNode(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 3, func(c *simCluster) {
		c.run()
		leader := c.settled()
		intact, forgetful := c.others(leader)[0], c.others(leader)[1]
		c.until("the newest level", func() bool { return intact.opened.f.View().Level() == FeatureLevel })
		c.network.Set(leader.name, intact.name, simnet.Link{Cut: true})
		for i := range 30 {
			leader.put(fmt.Sprint("lost ", i))
		}
		time.Sleep(2 * simReportDelay)
		c.kill(leader.name)
		c.loseLog(forgetful.name)
		c.heal()
		c.run(forgetful.name)
		c.mustNotElect(electionTime, "the leader was gone")

		a, err := intact.r.Failover(context.Background(), &FailoverRequest{}, func([]byte) error { return nil })
		if err != nil || a.HeardIndex <= a.LastIndex {
			c.t.Fatalf("got %+v, %v, want a failover from a log that is known to be short", a, err)
		}
		if heard := intact.r.raft.Position().Heard; heard < a.HeardIndex {
			c.t.Errorf("got index %d, want a repeated failover to know of %d", heard, a.HeardIndex)
		}
		c.waitSure(forgetful.name)
		for end := time.Now().Add(electionTime); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
			if doubt := forgetful.r.raft.Doubt(); doubt != consensus.NoDoubt {
				c.t.Fatalf("got %q again, want the node to keep its vote", doubt)
			}
		}
		c.writeEverywhere("after the failover")
	})
}

func TestReturningNodeFindsALeaderThatItDoesNotKnow(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 3, func(c *simCluster) {
		c.run()
		c.settled()
		c.writeEverywhere("before")
		returning := c.nodes["node3"]
		c.kill(returning.name)
		c.writeEverywhere("missed")

		// Its state is empty until it hears a leader, so only its configuration could name an address.
		returning.peers = slices.DeleteFunc(slices.Clone(returning.peers), func(p Peer) bool {
			return p.Name != returning.name
		})
		c.run()
		c.writeEverywhere("after")
	})
}

// waitSure waits until a node has no doubt about its data.
func (c *simCluster) waitSure(name string) {
	c.t.Helper()
	c.until(name+" has no doubt", func() bool { return c.nodes[name].r.raft.Doubt() == consensus.NoDoubt })
}
