package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/consensus"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/storage"
)

// copyDataDir copies the data directory as it is on disk now. The node may be running.
func (n *testNode) copyDataDir() string {
	n.c.t.Helper()
	to := filepath.Join(n.c.t.TempDir(), "copy")
	if out, err := exec.Command("cp", "-a", n.dir, to).CombinedOutput(); err != nil {
		n.c.t.Fatalf("%v: %s", err, out)
	}
	return to
}

// restore replaces the data directory with a copy, as new files.
func (n *testNode) restore(from string) {
	n.wipe()
	if out, err := exec.Command("cp", "-a", from, n.dir).CombinedOutput(); err != nil {
		n.c.t.Fatalf("%v: %s", err, out)
	}
}

// rewind restores a copy as a disk image would, so that the files keep their creation times.
func (n *testNode) rewind(from string) {
	n.c.t.Helper()
	name := filepath.Join("raft", "raft.db")
	content, err := os.ReadFile(filepath.Join(from, name))
	if err == nil {
		err = os.WriteFile(filepath.Join(n.dir, name), content, 0o600)
	}
	if err != nil {
		n.c.t.Fatal(err)
	}
}

func (c *testCluster) has(n *testNode, id string) bool {
	_, ok := n.opened.f.View().Get(fsm.KindSetting, fsm.ID(id))
	return ok
}

// A majority acknowledges a write while one node is down. One node of that majority then loses the write, in each way
// that a disk can lose data. It meets the node that was down before the node that still has the write returns.
func TestForgetfulMajorityElectsNobody(t *testing.T) {
	for _, tt := range []struct {
		name   string
		before func(n *testNode) string       // saves a copy while all nodes are up
		forget func(n *testNode, kept string) // makes the disk lose the write
	}{
		{"empty disk", func(*testNode) string { return "" }, func(n *testNode, _ string) { n.wipe() }},
		{"copy put back", func(n *testNode) string { return n.copyDataDir() }, func(n *testNode, kept string) {
			n.restore(kept)
		}},
		{"image from before the last start", func(n *testNode) string {
			n.stop()
			kept := n.copyDataDir()
			n.start()
			n.c.settled()
			n.c.waitRemembered(n)
			return kept
		}, func(n *testNode, kept string) { n.rewind(kept) }},
		{"image of the running node", func(n *testNode) string {
			kept := n.copyDataDir()
			n.put("after the image")
			n.c.waitRemembered(n)
			return kept
		}, func(n *testNode, kept string) { n.rewind(kept) }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			inSimulatedTime(t, func(t *testing.T) {
				c := newCluster(t, names(3)...)
				c.start()
				c.settled()
				knows, forgets, behind := c.nodes["node1"], c.nodes["node2"], c.nodes["node3"]
				kept := tt.before(forgets)
				behind.kill()
				knows.put("acknowledged")
				knows.kill()
				forgets.kill()
				tt.forget(forgets, kept)

				c.start("node2", "node3")
				c.until("they say whom they wait for", func() bool {
					why := behind.r.Status().Reason
					return strings.Contains(why, "1 more of these voters is back: node1") ||
						strings.HasSuffix(why, "Start node1")
				})
				if forgets.r.raft.LeaderName() != "" || behind.r.raft.LeaderName() != "" {
					t.Fatal("a leader was elected by a majority that forgot")
				}
				c.start("node1")
				c.settled()
				c.until("everyone is a sure voter", func() bool {
					for _, n := range c.nodes {
						if n.r.raft.Doubt() != consensus.NoDoubt || !n.r.raft.HasServer(n.r.nodeID) {
							return false
						}
					}
					return true
				})
				for _, n := range c.nodes {
					if err := n.r.Confirm(context.Background()); err != nil {
						t.Fatalf("%s: %v", n.name, err)
					}
					if !c.has(n, "acknowledged") {
						t.Errorf("%s lacks an acknowledged write", n.name)
					}
				}
				// The node that lost data counts towards the quorum again.
				knows.kill()
				c.leader("node1").put("without the one that knew")
			})
		})
	}
}

// waitRemembered waits until all other nodes have stored n's progress on disk, which takes about a second.
func (c *testCluster) waitRemembered(n *testNode) {
	c.t.Helper()
	c.until("the others remember "+n.name, func() bool {
		for _, other := range c.others(n) {
			if !other.faults.noted().has(n.r.nodeID, n.faults.noted().Starts, n.opened.f.View().Index()) {
				return false
			}
		}
		return true
	})
}

// All directories are moved to other disks at once, file by file. Together the nodes still have all the data, so no
// operator has to intervene.
func TestMovedClusterGoesOn(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start()
		c.settled().put("kept")
		for _, n := range c.nodes {
			n.stop()
		}
		for _, n := range c.nodes {
			n.restore(n.copyDataDir())
		}
		c.start()
		c.settled()
		for _, n := range c.nodes {
			if err := n.r.Confirm(context.Background()); err != nil || !c.has(n, "kept") {
				t.Fatalf("%s: %v", n.name, err)
			}
		}
	})
}

// Two of three disks are lost. An operator recovers the remaining node, and the other nodes join it.
func TestRecover(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start()
		c.settled().put("kept")
		last := c.nodes["node2"]
		c.until("node2 has it", func() bool { return c.has(last, "kept") })
		for _, n := range c.nodes {
			n.kill()
			if n != last {
				n.wipe()
			}
		}
		c.start()
		c.until("the node says what is left to do", func() bool {
			return strings.Contains(last.r.Status().Reason, "operator recover")
		})
		for _, n := range c.nodes {
			n.kill()
		}
		recover := last.recover
		if r := recover(false); r.Name != "node2" || r.Term == 0 ||
			!slices.Equal(r.OtherVoters, []string{"node1", "node3"}) {
			t.Fatalf("it would recover %+v", r)
		}
		recover(true)
		if r := recover(true); r.Name != "node2" || len(r.OtherVoters) != 0 {
			t.Fatalf("after it was recovered there is %+v", r)
		}
		c.start()
		c.settled()
		for _, n := range c.nodes {
			c.until(n.name+" is confirmed", func() bool { return n.r.Confirm(context.Background()) == nil })
			if !c.has(n, "kept") {
				t.Fatalf("%s lacks what was kept", n.name)
			}
		}
	})
}

func TestLack(t *testing.T) {
	voters := []raft.Server{{ID: "1", Address: "a"}, {ID: "2", Address: "b"}, {ID: "3", Address: "c"}}
	sound := func(id string) statusAnswer { return statusAnswer{NodeID: id} }
	for _, tt := range []struct {
		name  string
		own   statusAnswer
		peers map[string]statusAnswer
		says  string // "" if an election can proceed, or waits only for nodes that are down
	}{
		{"all there", sound("1"), map[string]statusAnswer{"b": sound("2"), "c": sound("3")}, ""},
		{"two down", sound("1"), nil, ""},
		{"one empty, majority whole", sound("1"), map[string]statusAnswer{"b": sound("9"), "c": sound("3")}, ""},
		{"one empty, one down", sound("1"), map[string]statusAnswer{"b": sound("9")},
			"no leader is elected until the data of 1 more of these voters is back: c."},
		{"one old, one gone", sound("1"), map[string]statusAnswer{"b": {NodeID: "2", Doubt: consensus.DoubtDataLost}},
			"fail over to the intact data of a: 'lockstep operator failover --unseal'"},
		{"one old, one down", sound("1"), map[string]statusAnswer{"b": {NodeID: "2", Doubt: consensus.DoubtDataLost}},
			"1 more of these voters is back: c."},
		{"itself old, one down", statusAnswer{NodeID: "1", Doubt: consensus.DoubtDataLost},
			map[string]statusAnswer{"b": sound("2")}, "toward a majority: a"},
		{"itself moved, one down", statusAnswer{NodeID: "1", Doubt: consensus.DoubtCopied},
			map[string]statusAnswer{"b": sound("2")},
			"directories of a were moved or copied, and only the other nodes can tell whether those directories are " +
				"up to date. Start c"},
		{"all moved", statusAnswer{NodeID: "1", Doubt: consensus.DoubtCopied},
			map[string]statusAnswer{"b": {NodeID: "2", Doubt: consensus.DoubtCopied},
				"c": {NodeID: "3", Doubt: consensus.DoubtCopied}}, ""},
		{"one moved, one empty", statusAnswer{NodeID: "1", Doubt: consensus.DoubtCopied},
			map[string]statusAnswer{"b": sound("9"), "c": sound("3")}, "check their status"},
		{"another moved, one empty", sound("1"), map[string]statusAnswer{"b": sound("9"),
			"c": {NodeID: "3", Doubt: consensus.DoubtCopied}}, "lockstep operator recover"},
		{"itself moved, two empty", statusAnswer{NodeID: "1", Doubt: consensus.DoubtCopied},
			map[string]statusAnswer{"b": sound("8"), "c": sound("9")}, "lockstep operator recover"},
		{"two empty", sound("1"), map[string]statusAnswer{"b": sound("8"), "c": sound("9")}, "lockstep operator recover"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got := explainAwaitedVoters(voters, "1", tt.own, tt.peers, false)
			if (got == "") != (tt.says == "") || !strings.Contains(got, tt.says) {
				t.Fatalf("it says %q", got)
			}
		})
	}
}

// recover turns a stopped node's directory into a single-node cluster. If do is false, it only reports what it would
// do.
func (n *testNode) recover(do bool) consensus.Recovery {
	n.c.t.Helper()
	dir, err := storage.Open(n.dir)
	if err != nil {
		n.c.t.Fatal(err)
	}
	defer dir.Close()
	r, err := consensus.Recover(dir, do, membership.AfterRecovery)
	if err != nil {
		n.c.t.Fatal(err)
	}
	return r
}

// A directory from the old cluster is started next to a node that was recovered without it. Neither accepts the other's
// entries, and neither loses the entries that only it has.
func TestOldDirectoryBesideARecoveredNode(t *testing.T) {
	for name, snapshot := range map[string]bool{"by log": false, "by snapshot": true} {
		t.Run(name, func(t *testing.T) {
			inSimulatedTime(t, func(t *testing.T) {
				c := newCluster(t, names(3)...)
				for _, n := range c.nodes {
					n.timing.TrailingLogs = 1
				}
				c.start()
				c.settled().put("kept")
				alone, old := c.nodes["node1"], c.nodes["node2"]
				c.until("node1 has it", func() bool { return c.has(alone, "kept") })
				alone.stop()
				leader := c.settled()
				for i := range 3 {
					leader.put(fmt.Sprint("late ", i))
				}
				c.until("node2 has it", func() bool { return c.has(old, "late 2") })
				old.stop()
				c.nodes["node3"].stop()
				alone.recover(true)
				alone.start()
				c.until("node1 leads alone", func() bool { return alone.r.Status().CanWrite && alone.r.Lease() == nil })
				for i := range 9 {
					alone.put(fmt.Sprint("new ", i))
				}
				if snapshot {
					if err := alone.r.raft.Snapshot().Error(); err != nil {
						t.Fatal(err)
					}
				}
				old.start()
				c.until("node2 keeps apart what it has", func() bool {
					return strings.Contains(old.r.whyQuarantined(), "move the directory away and keep it")
				})
				if c.has(old, "new 0") || c.has(alone, "late 0") || old.r.Lease() == nil {
					t.Error("the two states were mixed")
				}
				alone.put("it goes on")
				old.stop()
				state := fsm.New(fsm.Options{})
				_, err := storage.Fsck(old.dir, storage.FsckOptions{Command: func(index uint64, data []byte) error {
					state.Apply(&raft.Log{Index: index, Type: raft.LogCommand, Data: data})
					return state.Err()
				}})
				if n := state.View().Count(fsm.KindSetting); err != nil || n != 4 {
					t.Errorf("node2 has %d of the four that it had: %v", n, err)
				}
			})
		})
	}
}

// The followers are moved to other disks in quick succession while the leader stays up. Afterwards every node can
// confirm its state again.
func TestMovedOneAfterTheOther(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start()
		leader := c.settled()
		leader.put("kept")
		for _, n := range c.others(leader) {
			n.stop()
			n.restore(n.copyDataDir())
			n.start()
		}
		c.until("everyone is sure", func() bool {
			for _, n := range c.nodes {
				if n.r.raft.Doubt() != consensus.NoDoubt || n.r.Confirm(context.Background()) != nil {
					return false
				}
			}
			return true
		})
	})
}

// The first leader stopped before it replicated anything. The other nodes are empty, and its log has more than the
// formation entry.
func TestFormingGoesOn(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		var servers []raft.Server
		for _, name := range names(3) {
			dir, err := storage.Open(c.nodes[name].dir)
			if err != nil {
				t.Fatal(err)
			}
			servers = append(servers, raft.Server{ID: raft.ServerID(dir.NodeID()), Address: raft.ServerAddress(name)})
			if err := dir.Close(); err != nil {
				t.Fatal(err)
			}
		}
		log, err := storage.OpenLog(filepath.Join(c.nodes["node1"].dir, "raft"), storage.LogOptions{})
		if err != nil {
			t.Fatal(err)
		}
		formed := raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration,
			Data: raft.EncodeConfiguration(raft.Configuration{Servers: servers})}
		err = errors.Join(log.SetUint64([]byte("CurrentTerm"), 2),
			log.StoreLogs([]*raft.Log{&formed, {Index: 2, Term: 2, Type: raft.LogNoop},
				{Index: 3, Term: 2, Type: raft.LogBarrier}}), log.Close())
		if err != nil {
			t.Fatal(err)
		}
		c.start()
		c.settled().put("it formed")
	})
}
