//go:build long

package integration

import (
	"testing"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
)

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
