package status

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

func judgeBackupsOf(nodes ...*wire.HealthAnswer) *Report {
	r := &Report{}
	for _, h := range nodes {
		r.Nodes = append(r.Nodes, &Reported{Node: Node{Health: h}})
	}
	r.Judge(time.Now())
	return r
}

func servingWith(b *ceremony.BackupAnswer) *wire.HealthAnswer {
	return &wire.HealthAnswer{Name: "a", Initialized: true, Leader: true, LeaderName: "a", HasKeys: true, Backup: b}
}

func TestBackupReminders(t *testing.T) {
	made := new(time.Now())
	for want, b := range map[string]*ceremony.BackupAnswer{
		"backup_none":    nil,
		"snapshot save":  {},
		"do not count":   {},
		"backup_gone":    {Gone: true},
		"backup_trouble": {Gone: true, Trouble: "the backup destination does not exist"},
		"backup_shares":  {Made: made, OldShares: true},

		"set backup.retain to 0s": {Made: made, DeletionDenied: true},

		"'lockstep operator snapshot merge /srv/x.backup'": {Made: made, Ahead: "x.backup", Destination: "/srv"},
	} {
		got := judgeBackupsOf(servingWith(b)).rendered()
		if len(got) != 1 || !isReminder(got[0]) || !strings.Contains(fmt.Sprint(got), want) {
			t.Errorf("got %v, want the reminder %s", got, want)
		}
	}
	empty := servingWith(nil)
	empty.HasKeys = false
	for _, h := range []*wire.HealthAnswer{empty, servingWith(&ceremony.BackupAnswer{Made: made})} {
		if got := judgeBackupsOf(h).rendered(); len(got) > 0 {
			t.Errorf("false alarm: %v", got)
		}
	}
}

func TestClusterStatusNamesTheBackupBucket(t *testing.T) {
	r := judgeBackupsOf(servingWith(&ceremony.BackupAnswer{Ahead: "x.backup"}))
	inside := judgeBackupsOf(servingWith(&ceremony.BackupAnswer{Ahead: "x.backup", Destination: "s3://b/"}))
	r.JudgeCollected(&kms.ClusterStatusAnswer{Findings: inside.rendered()})
	if !strings.HasSuffix(r.MergeAdvice(), "merge s3://b/x.backup'") {
		t.Error(r.MergeAdvice())
	}
}

func TestFoundBackupsAreRestoredOnlyIntoAnEmptyCluster(t *testing.T) {
	empty := &wire.HealthAnswer{Reason: "not_initialized",
		Backup: &ceremony.BackupAnswer{Found: 1, Destination: "/srv"}}
	if got := fmt.Sprint(judgeBackupsOf(empty).rendered()); !strings.Contains(got, "snapshot restore /srv") {
		t.Error(got)
	}
	got := fmt.Sprint(judgeBackupsOf(empty, servingWith(nil)).rendered())
	if strings.Contains(got, "snapshot restore") {
		t.Error(got)
	}
}

func TestMergeAdviceCoversRekeysAndRehearsals(t *testing.T) {
	if a := backupAhead.Advice; !strings.Contains(a, "rekey") || !strings.Contains(a, "rehearsal") {
		t.Error(a)
	}
}
