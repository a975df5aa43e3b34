package cluster

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/testutil/effort"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// bind writes the cluster ID into the directories of all running nodes, as a server does once it learns the ID from the
// log.
func (c *simCluster) bind() {
	c.t.Helper()
	for _, n := range c.running() {
		if err := errors.Join(n.data.SetEpochs(n.opened.f.View().Began(), 0), n.data.SetClusterID("00ff")); err != nil {
			c.t.Fatal(err)
		}
		n.transport.Recheck()
	}
}

// swap stops the named nodes, moves each data directory aside under the suffix away, and replaces it with the directory
// saved under the suffix back. If back is "", the new directory is empty.
func (c *simCluster) swap(away, back string, names ...string) {
	c.t.Helper()
	c.kill(names...)
	for _, name := range names {
		c.waitDead(name)
		n := c.nodes[name]
		err := os.Rename(n.dir, n.dir+away)
		if back != "" {
			err = errors.Join(err, os.Rename(n.dir+back, n.dir))
		}
		if err != nil {
			c.t.Fatal(err)
		}
	}
}

// backup returns a snapshot of the cluster's state.
func (c *simCluster) backup() []byte {
	c.t.Helper()
	var b bytes.Buffer
	if err := c.leader().opened.f.View().WriteSnapshot(&b); err != nil {
		c.t.Fatal(err)
	}
	return b.Bytes()
}

// restoreBackup replaces the cluster's state with a backup.
func (c *simCluster) restoreBackup(backup []byte) {
	c.t.Helper()
	stage, v := fsm.StageID{byte(len(backup))}, c.leader().opened.f.View()
	s := fsm.Switch{Epoch: fsm.NextEpoch(v.LogTime(), 7, v.Epoch()), Stage: stage, Parts: 1, Hash: sha256.Sum256(backup)}
	for _, w := range []fsm.Write{{Kind: fsm.KindStaged, ID: stage.PartID(0), Body: backup}, {Kind: fsm.KindRestore, ID: fsm.SwitchID, Body: s.Encode()}} {
		txn := c.leader().txn("", w.Body)
		w.Revision = c.leader().opened.f.View().NextRevision(w.Kind, w.ID)
		txn.Writes = []fsm.Write{w}
		c.until("restoring", func() bool {
			out, err := c.leader().r.Propose(c.t.Context(), txn)
			return err == nil && (out.Status == fsm.Applied || out.Status == fsm.Repeated)
		})
	}
	c.until("every node is restored", func() bool {
		for _, n := range c.running() {
			if n.opened.f.View().Epoch() != s.Epoch {
				return false
			}
		}
		return true
	})
}

// restoredElsewhere sets up a cluster that was restored onto empty nodes. The old directories are kept with the suffix
// ".before".
func restoredElsewhere(c *simCluster) {
	c.run()
	c.settled()
	c.write("in the backup")
	c.bind()
	backup := c.backup()
	c.swap(".before", "", names(3)...)
	c.run()
	c.settled()
	c.restoreBackup(backup)
	c.bind()
	c.write("made since")
}

func (c *simCluster) saysLeftBehind(names ...string) {
	c.t.Helper()
	for _, name := range names {
		s := c.nodes[name].r.Status()
		if s.LeaderName != "" || s.CanWrite ||
			!strings.Contains(s.Quarantined, "is from before the cluster was restored") ||
			!strings.Contains(s.Quarantined, "keep the directory") {
			c.t.Errorf("%s says %+v", name, s)
		}
	}
}

// severalElections is how long a test watches that nobody is elected. Refused nodes dial all the while, which is
// costly.
var severalElections = time.Duration(effort.Pick(3, 10)) * time.Second

// Two nodes start with their directories from before the cluster was restored onto empty nodes. They would form a
// majority of the old cluster.
func TestDirectoriesOfBeforeARestore(t *testing.T) {
	t.Parallel()
	t.Run("beside a restored node", func(t *testing.T) {
		simulate(t, 1, 3, func(c *simCluster) {
			restoredElsewhere(c)
			c.swap(".since", ".before", "node2", "node3")
			time.Sleep(time.Second) // Wait until the leader notices that it is alone.
			c.run("node2", "node3")
			c.mustNotElect(severalElections, "two nodes had their directories of before")
			c.saysLeftBehind("node2", "node3")
			if why := c.nodes["node1"].r.Status().Reason; !strings.Contains(why, "directories of node2, node3") {
				t.Errorf("the restored node says %q", why)
			}

			c.kill(names(3)...)
			c.run("node2", "node3")
			c.mustNotElect(severalElections, "they remembered what they were told")
			c.saysLeftBehind("node2", "node3")

			c.swap(".before", ".since", "node2", "node3")
			if err := c.healAndCheck(); err != nil {
				t.Fatal(err)
			}
		})
	})
	t.Run("before the restored node", func(t *testing.T) {
		simulate(t, 2, 3, func(c *simCluster) {
			restoredElsewhere(c)
			c.kill("node1")
			c.swap(".since", ".before", "node2", "node3")
			c.run("node2", "node3")
			c.until("nobody tells them", func() bool { return len(c.leaders()) == 1 })
			c.run("node1")
			time.Sleep(10 * time.Second)
			c.mustNotElect(severalElections, "the restored node was up")
			c.saysLeftBehind("node2", "node3")
		})
	})
	t.Run("one of them", func(t *testing.T) {
		simulate(t, 3, 3, func(c *simCluster) {
			restoredElsewhere(c)
			c.swap(".since", ".before", "node3")
			c.run("node3")
			time.Sleep(10 * time.Second)
			c.saysLeftBehind("node3")
			c.write("the others go on")
			c.swap(".before", "", "node3")
			if err := c.healAndCheck(); err != nil {
				t.Fatalf("it does not join with an empty directory: %v", err)
			}
		})
	})
}

// One node was recovered as a single-node cluster. The other nodes' directories form a majority of the old cluster.
func TestDirectoriesOfBeforeARecovery(t *testing.T) {
	t.Parallel()
	simulate(t, 5, 3, func(c *simCluster) {
		c.run()
		c.settled()
		c.write("before")
		c.bind()
		c.kill(names(3)...)
		c.waitDead("node1")
		if r := c.nodes["node1"].recover(true); r.Epoch <= fsm.FirstEpoch {
			t.Errorf("recovered into epoch %d", r.Epoch)
		}
		c.run("node1")
		c.write("since")
		c.run("node2", "node3")
		time.Sleep(10 * time.Second)
		c.saysLeftBehind("node2", "node3")
		c.kill("node1")
		c.mustNotElect(severalElections, "the recovered node was away")

		c.kill("node2", "node3")
		for _, name := range []string{"node2", "node3"} {
			c.lose(name)
		}
		if err := c.healAndCheck(); err != nil {
			t.Fatalf("they do not join with empty directories: %v", err)
		}
	})
}

// A recovered node refuses to start if the other nodes are still healthy or were recovered too.
func TestRecoveredBesideOthersThatGoOn(t *testing.T) {
	t.Parallel()
	refuses := func(c *simCluster, name string) {
		t.Helper()
		c.network.Revive(name)
		if err := c.nodes[name].open(); err == nil || !strings.Contains(err.Error(), "leads the original cluster") {
			t.Errorf("%s starts: %v", name, err)
		}
	}
	t.Run("a majority", func(t *testing.T) {
		simulate(t, 6, 3, func(c *simCluster) {
			c.run()
			c.settled()
			c.bind()
			c.kill("node3")
			c.waitDead("node3")
			c.nodes["node3"].recover(true)
			c.write("without it")
			refuses(c, "node3")
			c.write("they go on")
			c.lose("node3")
			if err := c.healAndCheck(); err != nil {
				t.Fatal(err)
			}
		})
	})
	for _, order := range [][]string{{"node1", "node2"}, {"node2", "node1"}} {
		t.Run("one that was recovered, "+order[0]+" first", func(t *testing.T) {
			simulate(t, 7, 3, func(c *simCluster) {
				c.run()
				c.settled()
				c.bind()
				c.kill(names(3)...)
				for _, name := range order {
					c.waitDead(name)
					c.nodes[name].recover(true)
					time.Sleep(2 * time.Second) // Epochs are ordered by the second in which they began.
				}
				c.run("node1")
				c.write("the first one goes on")
				refuses(c, "node2")
				c.kill("node1")
				c.run("node2") // No other node is up to tell node2 of the later epoch.
				c.until("it leads", func() bool { return len(c.leaders()) == 1 })
				c.run("node1")
				time.Sleep(5 * time.Second)
				if s := c.nodes[order[0]].r.Status(); s.CanWrite ||
					!strings.Contains(s.Quarantined, "recovered from a single node") {
					t.Errorf("both go on: %+v", s)
				}
				c.write("the one with the later epoch goes on")
			})
		})
	}
}

// A node that was down during a restore catches up through the log, because a restore continues the same log.
func TestNodeThatWasAwayDuringARestore(t *testing.T) {
	t.Parallel()
	simulate(t, 4, 3, func(c *simCluster) {
		c.run()
		c.settled()
		c.until("the level of restores", c.taken)
		c.write("in the backup")
		c.bind()
		backup := c.backup()
		c.kill("node3")
		c.restoreBackup(backup)
		c.write("made since")
		c.kill("node1")
		c.run("node3")
		c.write("with the one that was away")
		if err := c.healAndCheck(); err != nil {
			t.Fatal(err)
		}
	})
}

func TestWhoIsHeededAboutALaterEpoch(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start()
		leader := c.settled()
		f := c.follower()
		if err := errors.Join(leader.data.SetEpochs(5, 0), leader.data.SetClusterID("00ff")); err != nil {
			t.Fatal(err)
		}
		p := peerOf(f, f.r.nodeID)
		p.ClusterID = "00ff"
		// Release 1 sends no epoch. A node with an older epoch must be admitted, so that it can learn of the new epoch.
		for _, epoch := range []uint64{0, 4, 5} {
			p.Epoch = epoch
			if err := leader.r.id.Check(p); err != nil {
				t.Errorf("epoch %d: %v", epoch, err)
			}
		}
		p.Epoch = 6
		removed := p
		removed.Name, removed.NodeID = "node9", "9"
		removed.KeyHash[0]++
		v := leader.opened.f.View()
		gone := membership.Node{Schema: 1, Name: removed.Name, NodeID: removed.NodeID, KeyHash: removed.KeyHash[:],
			Removed: true}
		if out, err := leader.r.Propose(t.Context(), membership.Replace(v, gone, 0, "node.removed",
			leader.r.LogNow())); err != nil || out.Status != fsm.Applied {
			t.Fatal(out, err)
		}
		if err := leader.r.id.Check(removed); !rpc.WasRemoved(err) || leader.r.whyQuarantined() != "" {
			t.Errorf("a removed machine has put an end to a node: %v, %q", err, leader.r.whyQuarantined())
		}
		wantKind(t, leader.r.id.Check(p), rpc.KindQuarantined)
		if leader.r.Lease() == nil || leader.r.whyQuarantined() == "" {
			t.Error("it goes on")
		}
	})
}

// The directories of release 1 name their cluster, but no epoch.
func TestOnlyADirectoryOfAClusterGetsItsEpochAtTheStart(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 1, func(c *simCluster) {
		c.run()
		dir := c.leader().data
		if began, _ := dir.Epochs(); began != 0 {
			c.t.Errorf("a directory that may yet join a restored cluster has epoch %d", began)
		}
		if err := dir.SetClusterID("00ff"); err != nil {
			c.t.Fatal(err)
		}
		c.killAll()
		c.run()
		if began, _ := c.leader().data.Epochs(); began != 1 {
			c.t.Errorf("the directory has epoch %d", began)
		}
	})
}
