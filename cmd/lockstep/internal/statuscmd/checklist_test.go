package statuscmd

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

func TestMissedChecks(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/deploy/checklist.md")
	if err != nil {
		t.Fatal(err)
	}
	const types = `# TYPE lockstep_clock_offset_seconds gauge
# TYPE lockstep_memory_swap_bytes gauge
# TYPE lockstep_memory_limit_bytes gauge
# TYPE process_max_fds gauge
`
	const sound = `lockstep_clock_offset_seconds 0.2
lockstep_memory_swap_bytes 0
lockstep_memory_limit_bytes 1e9
process_max_fds 65536
lockstep_audit_sink_healthy{sink="file:/audit"} 1
lockstep_audit_sink_healthy{sink="stdout:"} 1
`
	for _, tt := range []struct {
		want, old, new, addr string
		threshold            int
		unscheduled          bool
	}{
		{},
		{old: sound},
		{addr: "https://a:8200"},
		{want: "machines", addr: "https://a:8201"},
		{want: "time_sync", old: "0.2", new: "-3"},
		{want: "swap", old: "swap_bytes 0", new: "swap_bytes 4096"},
		{want: "memory_limit", old: "1e9", new: "0"},
		{want: "open_files", old: "65536", new: "1024"},
		{want: "audit_copy", old: "stdout:", new: "file:/other"},
		{want: "backup_schedule", unscheduled: true},
		{want: "spare_shares", threshold: 5},
	} {
		n := &status.Reported{Node: status.Node{Health: &wire.HealthAnswer{Name: "a"},
			SealStatus: &wire.SealStatus{Shares: 5, Threshold: max(3, tt.threshold)}}}
		metrics := types + strings.Replace(sound, tt.old, tt.new, 1)
		if n.Sample, err = status.Parse([]byte(metrics), time.Now()); err != nil {
			t.Fatal(err)
		}
		if !tt.unscheduled {
			n.Health.Backup = &ceremony.BackupAnswer{}
		}
		members := []kms.Member{{Voter: true, APIAddr: "https://a:8200"}, {Voter: true, APIAddr: "https://b:8200"},
			{APIAddr: "https://b:8201"}, {Voter: true, APIAddr: tt.addr}}
		got := ""
		r := &status.Report{Nodes: []*status.Reported{n, {}}}
		judgeChecklist(r, members)
		for _, f := range r.Of(status.Checklist) {
			got += f.Kind.Check
		}
		if got != tt.want || got != "" && !strings.Contains(string(page), "`"+got+"`") {
			t.Errorf("%+v: the open item is %q, or the page lacks it", tt, got)
		}
	}
}
