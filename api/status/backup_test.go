package status

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

func TestWhatBackupsMean(t *testing.T) {
	for _, tt := range []struct {
		backup        ceremony.BackupAnswer
		reason        string
		says, without string
	}{
		{ceremony.BackupAnswer{}, "not_initialized", "new cluster: 'lockstep operator init'", "has backups"},
		// The nodes cannot see manual backups, so finding none does not prove that the cluster is new.
		{ceremony.BackupAnswer{}, "not_initialized",
			"do not initialize them: run 'lockstep operator snapshot restore FILE --unseal'", "has backups"},
		{ceremony.BackupAnswer{Found: 3}, "not_initialized", "snapshot restore", "operator init"},
		{ceremony.BackupAnswer{AwaitsRelease: true, OverdueSeconds: 7200}, "", "snapshot release", "overdue"},
		{ceremony.BackupAnswer{VersionsUnseen: true}, "", "s3:ListBucketVersions", "snapshot release"},
	} {
		r := &Report{}
		for _, b := range []*ceremony.BackupAnswer{{}, &tt.backup} { // A report from one node is enough.
			r.Nodes = append(r.Nodes, &Reported{Node: Node{Health: &wire.HealthAnswer{Reason: tt.reason, Backup: b}}})
		}
		r.Judge(time.Now())
		if got := fmt.Sprint(r.rendered()); !strings.Contains(got, tt.says) || strings.Contains(got, tt.without) {
			t.Errorf("%+v: %s", tt.backup, got)
		}
	}
}
