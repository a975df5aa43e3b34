package statuscmd

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

func TestSmallBackupDoesNotLookEmpty(t *testing.T) {
	got := formatBackup(&ceremony.BackupAnswer{Made: &testNow, Bytes: 5200}, false, testNow)
	if !strings.HasSuffix(got, ", 6 kB") {
		t.Errorf("%q, want a size of 6 kB", got)
	}
}

func TestLocalBackupsAreNamed(t *testing.T) {
	node := func(name string, b *ceremony.BackupAnswer) *status.Reported {
		return &status.Reported{Node: status.Node{Health: &wire.HealthAnswer{Name: name, Backup: b}}}
	}
	r := &status.Report{Nodes: []*status.Reported{{}, node("a", nil), node("b", &ceremony.BackupAnswer{})}}
	judgeLocalBackups(r)
	if r.Findings != nil {
		t.Errorf("got %q, want no recommendation", texts(r))
	}

	r.Nodes = append(r.Nodes, node("c", &ceremony.BackupAnswer{Local: true}))
	judgeLocalBackups(r)
	if got := texts(r); len(got) != 1 || !strings.HasPrefix(got[0], "c: ") {
		t.Errorf("got %v, want one recommendation for c", got)
	}
}
