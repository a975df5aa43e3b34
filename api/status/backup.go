package status

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// Size formats the size of a backup. It rounds kilobytes up, so that a small backup never looks empty.
func Size(bytes int64) string {
	if bytes < 1e6 {
		return fmt.Sprintf("%.0f kB", math.Ceil(float64(bytes)/1e3))
	}
	return fmt.Sprintf("%.1f MB", float64(bytes)/1e6)
}

// BackupUnknown reports whether no backup was found, but a member that did not report may have one. Each node has its
// own schedule and destination.
func (r *Report) BackupUnknown() bool {
	incomplete := func(n *Reported) bool {
		return n.Health == nil || n.LeftBehind || IsQuarantined(n.Health) || n.Health.Members > len(r.Nodes)
	}
	return noBackupFound(r.Backup) && (r.unasked || slices.ContainsFunc(r.Nodes, incomplete))
}

// BackupUnknown is Report.BackupUnknown for a status that a node has collected.
func BackupUnknown(a *kms.ClusterStatusAnswer) bool {
	return noBackupFound(a.Backup) && slices.ContainsFunc(a.Nodes, func(n kms.NodeStatus) bool {
		return !n.Reported || n.Member.Reason == "quarantined"
	})
}

// noBackupFound is false while a restore awaits its release, which pauses backups on every node.
func noBackupFound(b *ceremony.BackupAnswer) bool {
	return b == nil || b.Made == nil && !b.AwaitsRelease
}

// judgeNodeBackup warns if a node's backups are failing or overdue. It also updates r.Backup, the newest backup among
// the nodes judged so far.
func (r *Report) judgeNodeBackup(h *wire.HealthAnswer) {
	b := h.Backup
	if b == nil {
		return
	}
	if r.Backup == nil || b.Made != nil && (r.Backup.Made == nil || b.Made.After(*r.Backup.Made)) {
		r.Backup = b
	}
	late := time.Duration(b.OverdueSeconds) * time.Second
	switch {
	case b.Failure != "":
		r.Warn(backupFailed, h.Name, b.Failure)
	// A backup is also overdue after a restore, or on an uninitialized node that found backups. Other
	// findings cover those two cases.
	case late > time.Hour && !b.AwaitsRelease && b.Found == 0:
		r.Warn(backupOverdue, h.Name, late)
	}
	if b.VersionsUnseen {
		r.Warn(backupVersions, h.Name)
	}
}

// judgeClusterBackups reports backup problems that concern the whole cluster. It runs after the individual nodes have
// been judged.
func (r *Report) judgeClusterBackups() {
	var current []*wire.HealthAnswer
	waits := false
	for _, n := range r.Nodes {
		h := n.Health
		if h != nil && h.Initialized && !n.LeftBehind && !IsQuarantined(h) {
			current = append(current, h)
		}
		waits = waits || (h != nil && h.Backup != nil && h.Backup.AwaitsRelease)
	}
	if waits {
		r.Warn(backupHeld)
	}
	r.remindOfBackups(current)
}
