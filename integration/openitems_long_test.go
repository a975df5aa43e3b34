//go:build long

package integration

import (
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/server/config"
)

func TestRejoinBelowLevel5IsRepeated(t *testing.T) {
	t.Parallel()
	o := startOutageWith(t, testcluster.Options{Processes: true, Binary: testcluster.Release(t, testcluster.Release4),
		Config: func(_ int, c *config.Node) { c.LevelSoak = time.Hour }}, true)
	for _, n := range o.c.Nodes {
		n.Binary = testcluster.Binary(t)
	}
	o.survivor.Start()
	o.awaitReason("sealed", o.survivor)
	o.follow("When the majority is down", 2)
	for _, n := range o.lost {
		n.Start()
	}
	o.awaitReason("quarantined", o.lost...)
	o.wantText(true, "operator rejoin --yes", "Below level 5", o.changes.rotated.AccessKeyID)
	o.wantText(true, "operator unseal --cluster")
	o.wantText(true, "status", "at level 5, run 'lockstep operator rejoin --unseal'")
	o.wantText(true, "operator level take")
	o.wantText(true, "operator rejoin --yes", "open-item accept")
	o.changes.review(o.survivor)
}

func TestPlainMergeKeepsTheReminder(t *testing.T) {
	t.Parallel()
	o := startOutageWith(t, testcluster.Options{Processes: true}, true)
	o.survivor.Start()
	o.awaitReason("sealed", o.survivor)
	o.follow("When the majority is down", 2)
	o.survivor.WaitServing()
	merge := "operator snapshot merge --yes " + o.lost[0].DataDir()
	o.wantText(true, merge, "keeps reporting that node", "--repeat-revocations")
	o.wantText(false, "doctor", "not merged yet, from "+o.lost[0].Name)
	o.wantText(true, merge+" --repeat-revocations", "open-item accept")
	o.wantText(false, "doctor", "not merged yet, from "+o.lost[1].Name, "open items")
	for _, n := range o.lost {
		n.Start()
	}
	o.awaitReason("quarantined", o.lost...)
	o.follow("When the nodes return", 3)
	o.changes.review(o.survivor)
}
