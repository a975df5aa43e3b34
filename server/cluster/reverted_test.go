package cluster

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/storage"
)

// revert is a history in which two of three machines return to images, while the third has the only copy of ten writes.
type revert struct {
	imagesCompact bool // the images have a snapshot
	thirdCompacts bool // the third node has taken a snapshot of the lost writes
	writesBefore  int  // of the reverted majority, before its snapshots; 0 if it takes none
	writesAfter   int
	seenFirst     bool // the third node is quarantined and stopped before the majority compacts its log
	weekPasses    bool // The tombstones would have expired if the lost records had been deleted.
}

func TestTheLastCopySurvivesARevertedMajority(t *testing.T) {
	t.Parallel()
	for name, r := range map[string]revert{
		"the snapshot is past the lost writes":     {writesBefore: 30},
		"the snapshot ends inside the lost writes": {writesBefore: 1, writesAfter: 30},
		"a quarantined node restarts":              {writesBefore: 30, seenFirst: true},
		"both have compacted":                      {thirdCompacts: true, writesBefore: 30},
		"only the third has compacted":             {thirdCompacts: true, writesAfter: 30},
		"the leader's snapshot is older":           {imagesCompact: true, thirdCompacts: true, writesAfter: 30},
		"the third is away for a week":             {writesBefore: 30, weekPasses: true},
		"the leader's log is shorter":              {thirdCompacts: true, writesAfter: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simulate(t, 1, 3, r.play)
		})
	}
}

func (r revert) play(c *simCluster) {
	const third = "node3"
	reverted := []string{"node1", "node2"}
	compact := func(names ...string) {
		for range 2 { // The log reaches back to the older of two snapshots.
			c.writeEverywhere(fmt.Sprint("between snapshots ", len(c.acked)))
			for _, name := range names {
				c.snapshot(name)
			}
		}
	}
	write := func(count int) {
		for range count {
			c.write(fmt.Sprint("write ", len(c.acked)))
		}
	}
	for _, n := range c.nodes {
		n.timing.TrailingLogs = 1
	}
	c.run()
	write(70) // more than one request carries
	c.writeEverywhere("in the images")
	if r.imagesCompact {
		compact(reverted...)
	}
	for _, name := range reverted {
		c.saveImage(name)
	}

	kept := len(c.acked)
	write(10)
	c.createMaterial("lost")
	lost := slices.Clone(c.acked[kept:])
	c.writeEverywhere("last")
	if r.thirdCompacts {
		compact(third)
	}
	time.Sleep(2 * simReportDelay)
	c.killAll()
	for _, name := range reverted {
		c.rewind(name)
	}
	c.acked = c.acked[:kept]

	c.run(reverted...)
	if r.weekPasses {
		c.passAWeek()
	}
	if r.seenFirst {
		write(r.writesBefore) // With a shorter log than the third node remembers, the others would stop committing.
		c.awaitQuarantine(third)
	}
	if r.writesBefore > 0 {
		write(r.writesBefore)
		compact(reverted...)
	}
	write(r.writesAfter)
	for range 2 { // Each start finds the conflict again.
		c.awaitQuarantine(third)
	}

	state := c.storedState(third)
	for _, id := range lost {
		if _, ok := state.Get(fsm.KindSetting, fsm.ID(id)); !ok {
			c.t.Errorf("the directory lacks %q, want every acknowledged write", id)
		}
	}
	if _, ok := state.Get(fsm.KindMaterial, "lost"); !ok {
		c.t.Error("the directory lacks the key material, want it kept")
	}
	c.killAll()
	c.raft.TakeViolations() // The nodes went on in two histories.
}

func (c *simCluster) createMaterial(id string) { c.writeMaterial(id, false) }

func (c *simCluster) writeMaterial(id string, deletes bool) {
	c.t.Helper()
	c.until("writing the material "+id, func() bool {
		n := c.leader()
		t := n.txn(id, []byte(id))
		t.Writes[0].Kind = fsm.KindMaterial
		t.Writes[0].Delete = deletes
		out, err := n.r.Propose(context.Background(), t)
		return err == nil && out.Status == fsm.Applied
	})
}

// passAWeek lets all tombstones expire.
func (c *simCluster) passAWeek() {
	c.t.Helper()
	c.settled()
	c.pass(8 * 24 * time.Hour)
	c.write("a week later")
	c.until("the tombstones are dropped", func() bool {
		n := c.leader()
		return n.r.raft.Apply(fsm.EncodeDropTombstones(n.r.LogNow()), 0).Error() == nil
	})
}

// awaitQuarantine starts a node, waits until it has quarantined itself, and kills it.
func (c *simCluster) awaitQuarantine(name string) {
	c.t.Helper()
	c.run(name)
	c.until(name+" is quarantined", func() bool { return c.nodes[name].r.whyQuarantined() != "" })
	if why := c.nodes[name].r.whyQuarantined(); !utf8.ValidString(why) || !strings.Contains(why, "snapshot merge") {
		c.t.Errorf("got the reason %q, want text with the advice to merge", why)
	}

	time.Sleep(4 * electionTime) // The leader goes on trying.
	c.kill(name)
	c.waitDead(name)
}

// storedState reads the directory of a stopped node, as a merge does.
func (c *simCluster) storedState(name string) *fsm.View {
	state := fsm.New(fsm.Options{})
	_, err := storage.Fsck(c.nodes[name].dir, storage.FsckOptions{
		Snapshot: func(r io.Reader) error { return state.Restore(io.NopCloser(r)) },
		Command: func(index uint64, data []byte) error {
			state.Apply(&raft.Log{Index: index, Type: raft.LogCommand, Data: data})
			return state.Err()
		}})
	if err != nil {
		c.t.Fatal(err)
	}
	return state.View()
}

// An honest node has applied entries that only its log holds, and is sent a snapshot after its start.
func TestANodeThatWasAwayInstallsASnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 3, func(c *simCluster) {
		for _, n := range c.nodes {
			n.timing.TrailingLogs = 1
		}
		c.run()
		c.writeEverywhere("applied")
		time.Sleep(2 * simReportDelay)
		c.kill("node3")

		for i := range 2 {
			c.writeEverywhere(fmt.Sprint("missed ", i))
			c.snapshot("node1")
			c.snapshot("node2")
		}
		c.waitAllVoters()
	})
}

func TestANodeThatWasAwayForAWeekAcceptsDeletions(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 3, func(c *simCluster) {
		for _, n := range c.nodes {
			n.timing.TrailingLogs = 1
		}
		c.run()
		c.createMaterial("deleted")
		time.Sleep(simReportDelay)
		c.writeEverywhere("later")
		time.Sleep(2 * simReportDelay)
		c.kill("node3")

		c.writeMaterial("deleted", true)
		c.passAWeek()
		if _, ok := c.leader().opened.f.View().GetAny(fsm.KindMaterial, "deleted"); ok {
			c.t.Fatal("got a tombstone, want it expired")
		}
		for i := range 2 {
			c.writeEverywhere(fmt.Sprint("missed ", i))
			c.snapshot("node1")
			c.snapshot("node2")
		}
		c.waitAllVoters()
	})
}
