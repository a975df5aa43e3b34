package status

import (
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

func TestStallAdvisesARestartOnlyIfTheOtherNodesAreHealthy(t *testing.T) {
	well := ledByB
	well.Members, well.Voters, well.UnreachablePeers = 3, 3, &[]wire.UnreachablePeer{}
	well.Votes = true
	leader, apart, older, locked, doubtful := well, well, well, well, well
	doubtful.Votes = false
	leader.Leader, leader.Warnings = true, &[]wire.NodeWarning{{Code: wire.WarningWritesStalled, Text: "stuck"}}
	apart.UnreachablePeers = &[]wire.UnreachablePeer{{Name: "a", Error: "timed out"}}
	older.UnreachablePeers = nil
	locked.Sealed, locked.Reason = true, "sealed"

	wantNextStep(t, "all are well", causesOf(nil, well, leader, well), "restarting b is safe", "do not restart")
	for name, third := range map[string][]any{"apart": {apart}, "older": {older}, "sealed": {locked},
		"down": {"refused"}, "cannot vote": {doubtful}, "not queried": nil} {
		wantNextStep(t, name, causesOf(nil, append([]any{well, leader}, third...)...), "do not restart", "b is safe")
	}
}

func TestJudgeInodesThresholds(t *testing.T) {
	for _, row := range []struct {
		free, total float64
		want        string
	}{{0, 0, ""}, {0, 500, "inodes"}, {400, 500, ""}, {999, 1e6, "inodes"},
		{9e4, 1e6, "inodes_notice"}, {2e5, 1e6, ""}} {
		r := new(Report)
		r.JudgeInodes("a", "data", row.free, row.total)
		if checks(r.rendered()) != row.want {
			t.Errorf("%v of %v: got %q, want %q", row.free, row.total, r.texts(), row.want)
		}
	}
}

func TestBackupsInAContainerAreCopiedFirst(t *testing.T) {
	empty := wire.HealthAnswer{Name: "a", Reason: "not_initialized", Leader: true, LeaderName: "a",
		Backup: &ceremony.BackupAnswer{Found: 1, Destination: "/var/backups"}}
	for lacks, want := range map[bool]string{true: "CONTAINER:/var/backups/. saved-backups",
		false: "restore /var/backups"} {
		r := Report{Nodes: []*Reported{{Node: Node{Health: &empty}}}, LacksBackups: func(string) bool { return lacks }}
		r.Judge(time.Unix(1, 0))
		wantNextStep(t, want, steps(r.Findings), want, "FILE")
	}
}
