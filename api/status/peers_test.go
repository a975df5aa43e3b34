package status

import (
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
)

func TestUnreachablePeers(t *testing.T) {
	const fault = "b: cannot open new connections to c at c:8300 (timed out)"
	healthy := []kms.Member{{Name: "c", APIAddr: "https://c", Voter: true, Healthy: true}}

	for name, row := range map[string]struct {
		change  func(r *Report, c *wire.HealthAnswer)
		members []kms.Member
		found   bool
	}{
		"both are running": {func(*Report, *wire.HealthAnswer) {}, nil, true},
		"it has restarted": {func(_ *Report, c *wire.HealthAnswer) {
			c.Sealed, c.Reason, c.LeaderName = true, "sealed", ""
		}, nil, true},
		"it was not queried":  {func(r *Report, _ *wire.HealthAnswer) { r.Nodes = r.Nodes[:2] }, healthy, true},
		"it has just stopped": {func(r *Report, _ *wire.HealthAnswer) { r.Nodes[2].Health = nil }, healthy, false},
		"it is quarantined":   {func(_ *Report, c *wire.HealthAnswer) { c.Reason = "quarantined" }, nil, false},
		"its site is cut off": {func(_ *Report, c *wire.HealthAnswer) { c.Site, c.CutOff = "far", true }, nil, false},
	} {
		r := &Report{Nodes: clusterOf("up up up", nil).Nodes}
		r.Nodes[1].Health.UnreachablePeers = &[]wire.UnreachablePeer{{Name: "c", Addr: "c:8300", Error: "timed out"}}
		row.change(r, r.Nodes[2].Health)
		r.Judge(time.Unix(1, 0))
		if row.members != nil {
			r.JudgeMembers(row.members)
		}

		causes := steps(r.Findings)
		if got := strings.Contains(strings.Join(r.texts(), "\n"), fault); got != row.found {
			t.Errorf("%s: got %q, want the fault to be named: %t", name, r.texts(), row.found)
		} else if row.found && causes[0].Text != fault {
			t.Errorf("%s: got the next step %q, want %q", name, causes[0].Text, fault)
		}

		for _, f := range causes {
			if f.Check == "sealed" {
				t.Errorf("%s: got %q, want no request for shares", name, f.Advice)
			}
		}
	}
}

func TestBackupComesFirstWithoutADataDirectory(t *testing.T) {
	r := &Report{Nodes: clusterOf("up up down", nil).Nodes}
	r.Nodes[0].Health.Warnings = &[]wire.NodeWarning{{Code: wire.WarningDataDirMissing, Text: "gone"}}
	r.Judge(time.Unix(1, 0))

	if next := steps(r.Findings)[0]; isReminder(next) || !strings.Contains(next.Advice, "snapshot save") {
		t.Errorf("got the next step %+v, want a problem that advises a backup", next)
	}
}

func TestCollectedStatusShowsWhatMakesARestartDangerous(t *testing.T) {
	r := clusterOf("up", nil)
	r.JudgeCollected(&kms.ClusterStatusAnswer{Findings: []kms.Finding{
		{Check: peerNetwork.Check, Text: "b: cannot connect"}, {Check: dataDirMissing.Check, Text: "c: gone"}}})

	if len(r.rendered()) != 2 {
		t.Errorf("got %q, want the faults of both nodes that were not queried", r.texts())
	}
}
