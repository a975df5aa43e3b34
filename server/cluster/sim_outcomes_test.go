package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/server/cluster/consensus"
	"github.com/lockstep-kms/lockstep/server/cluster/rafttest"
)

// These tests follow the table of outcomes in consensus/DESIGN.md, each with three and with five nodes.

// electionTime is long enough for many elections, in simulated time.
const electionTime = 5 * time.Second

// bothSizes runs f on clusters of three and five nodes. Each node has a saved image that all other nodes know to be
// outdated. The list few has as many nodes as may fail, and most has the rest.
func bothSizes(t *testing.T, f func(c *simCluster, few, most []string)) {
	t.Parallel()
	for _, size := range clusterSizes() {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			t.Parallel()
			simulate(t, uint64(size), size, func(c *simCluster) {
				all := names(size)
				c.run()
				c.settled()
				for _, name := range all {
					c.saveImage(name)
				}
				c.writeEverywhere("after the images")
				for _, n := range c.running() {
					c.waitRemembered(n)
				}
				f(c, all[:size/2], all[size/2:])
			})
		})
	}
}

// eachLoss runs bothSizes for each way in which a disk can lose data. The forget function leaves the nodes stopped.
func eachLoss(t *testing.T, f func(c *simCluster, few, most []string, forget func(names []string))) {
	t.Parallel()
	for what, how := range map[string]func(*simCluster, string){"empty": (*simCluster).lose, "old copy": (*simCluster).restore, "old image": (*simCluster).rewind} {
		t.Run(what, func(t *testing.T) {
			bothSizes(t, func(c *simCluster, few, most []string) {
				f(c, few, most, func(names []string) {
					c.kill(names...)
					for _, name := range names {
						how(c, name)
					}
				})
			})
		})
	}
}

// writeEverywhere makes a write and waits until all running nodes have it.
func (c *simCluster) writeEverywhere(id string) {
	c.t.Helper()
	c.write(id)
	if err := c.settling(); err != nil {
		c.t.Fatal(err)
	}
}

// waitAllVoters starts all nodes and waits until each is a voter with every acknowledged write, without an operator's
// help.
func (c *simCluster) waitAllVoters() {
	c.t.Helper()
	c.run()
	time.Sleep(simReportDelay) // A node learns from the others that it has lost data.
	c.until("everyone votes", func() bool {
		return !slices.ContainsFunc(c.running(), func(n *testNode) bool {
			return n.r.raft.Doubt() != consensus.NoDoubt || !c.isVoter(n)
		})
	})
	c.writeEverywhere(fmt.Sprint("whole ", len(c.acked)))
}

// waitForReason waits until the reason in a node's status contains text.
func (c *simCluster) waitForReason(name, text string) {
	c.t.Helper()
	c.until(name+" says "+text, func() bool { return strings.Contains(c.nodes[name].r.Status().Reason, text) })
}

// move moves the files of stopped nodes to other disks.
func (c *simCluster) move(names []string) {
	for _, name := range names {
		c.saveImage(name)
		c.restore(name)
	}
}

func TestOutcomeMinorityForgot(t *testing.T) {
	eachLoss(t, func(c *simCluster, few, most []string, forget func([]string)) {
		forget(few)
		c.write("without them")
		c.waitAllVoters()
		c.kill(most[1:]...)
		c.writeEverywhere("with their votes")
	})
}

func TestOutcomeMinorityForgotAndOneIsAway(t *testing.T) {
	eachLoss(t, func(c *simCluster, few, most []string, forget func([]string)) {
		away, behind := most[0], most[1:]
		c.kill(behind...)
		c.write("only a majority has this")
		c.killAll()
		forget(few)
		c.run(slices.Concat(behind, few)...)
		c.mustNotElect(electionTime, away+" was away")
		c.waitForReason(behind[0], "of these voters is back: "+away)
		c.waitAllVoters()
	})
}

func TestOutcomeMajorityForgot(t *testing.T) {
	eachLoss(t, func(c *simCluster, few, most []string, forget func([]string)) {
		c.killAll()
		forget(most)
		c.run()
		c.mustNotElect(electionTime, "a majority had forgotten")
		c.waitForReason(few[0], "operator recover")
		c.recoverFrom(few[0])
	})
}

// recoverFrom recovers the cluster from one node's directory, as an operator does after losing the majority.
func (c *simCluster) recoverFrom(name string) {
	c.t.Helper()
	c.killAll()
	c.nodes[name].recover(true)
	for _, n := range c.others(c.nodes[name]) {
		c.lose(n.name)
	}
	c.waitAllVoters()
}

// If a majority is rolled back to images, those nodes cannot know what was written since. They elect a leader, and the
// nodes that have the later writes keep them.
func TestOutcomeMajorityForgotUnnoticed(t *testing.T) {
	bothSizes(t, func(c *simCluster, few, most []string) {
		c.killAll()
		for _, name := range most {
			c.rewind(name)
		}
		c.run(most...)
		c.leader().put("on the old state")
		c.run(few...)
		for _, name := range few {
			c.until(name+" keeps what it has", func() bool {
				return strings.Contains(c.nodes[name].r.whyQuarantined(), quarantineAdvice)
			})
		}
		lostEntries := func(v rafttest.Violation) bool { return v.Invariant == rafttest.LeaderComplete }
		if broken := c.raft.TakeViolations(); !slices.ContainsFunc(broken, lostEntries) {
			c.t.Errorf("the monitor has missed that the leader lacks committed entries: %v", broken)
		}
		c.recoverFrom(few[0])
		c.raft.TakeViolations() // The nodes went on in two histories until they were stopped.
	})
}

func TestOutcomeCopied(t *testing.T) {
	bothSizes(t, func(c *simCluster, few, most []string) {
		c.killAll()
		c.move(few)
		c.run(slices.Concat(few, most[1:])...)
		c.mustNotElect(electionTime, most[0]+" was away")
		c.waitForReason(most[1], "Start "+most[0])
		c.waitAllVoters()

		c.killAll()
		c.move(slices.Concat(few, most))
		c.waitAllVoters()
	})
}

func TestOutcomeBehind(t *testing.T) {
	bothSizes(t, func(c *simCluster, few, most []string) {
		c.kill(few...)
		c.write("only a majority has this")
		c.killAll()
		c.run(few...)
		c.mustNotElect(electionTime, "the majority was away")
		c.run(most[0])
		c.writeEverywhere("with one of the majority")
	})
}

// The disks of replaced nodes come back. They cannot form a majority with nodes that know of the replacement.
func TestOutcomeReplacedDiskReturns(t *testing.T) {
	bothSizes(t, func(c *simCluster, few, most []string) {
		c.kill(few...)
		for _, name := range few {
			c.waitDead(name)
			c.nodes[name].dir += ".new"
		}
		c.waitAllVoters()
		c.kill(most[1:]...)
		c.write("the new disks have this")
		c.killAll()
		for _, name := range few {
			c.nodes[name].dir = strings.TrimSuffix(c.nodes[name].dir, ".new")
		}
		c.run(slices.Concat(few, most[1:])...)
		c.mustNotElect(electionTime, most[0]+" was away")
		c.run(most[0])
		c.write("without the old disks")
		for _, name := range few {
			c.waitForReason(name, "away and keep it")
			if c.nodes[name].r.Confirm(context.Background()) == nil {
				c.t.Errorf("the old disk of %s serves", name)
			}
			c.lose(name)
		}
		c.waitAllVoters()
	})
}

// A node is promoted while other nodes are down, and then every node that knows of the promotion loses its data.
// It has the longest log, so the nodes that were down elect it.
func TestOutcomePromotedUnseen(t *testing.T) {
	bothSizes(t, func(c *simCluster, few, _ []string) {
		c.killAll()
		for _, n := range c.nodes {
			n.timing.PromotionDelay = time.Hour // The test promotes the node itself.
		}
		c.waitAllVoters()
		leader := c.leader()
		others := slices.DeleteFunc(names(len(c.peers)), func(name string) bool { return name == leader.name })
		promoted, away, witnesses := c.nodes[others[0]], others[1:1+len(few)], others[1+len(few):]
		c.lose(promoted.name)
		c.run()
		c.writeEverywhere("it has joined")
		c.kill(away...)
		if err := leader.r.raft.AddVoter(raft.ServerID(promoted.r.nodeID), raft.ServerAddress(promoted.name), 0, 0).Error(); err != nil {
			c.t.Fatal(err)
		}
		c.write("with its vote")
		c.killAll()
		for _, name := range append(witnesses, leader.name) {
			c.lose(name)
		}
		for _, n := range c.nodes {
			n.timing = fastTiming()
		}
		c.run()
		c.waitAllVoters()
	})
}
