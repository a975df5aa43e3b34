package status

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// BackupAhead is the check for a backup with changes that the cluster has lost.
const BackupAhead = "backup_ahead"

const saveManually = "'lockstep operator snapshot save lockstep.backup'"

const awaitSchedule = "backups from before a failover or restore do not count. If no new one appears within a " +
	"minute, check backup.schedule and backup.to on every node, and take one: " + saveManually

var backupReminders = []string{BackupAhead, "backup_none", "backup_gone", "backup_shares", "backup_trouble",
	"backup_retention"}

// remindOfBackups compares the backups with the cluster, given the health of its current nodes.
func (r *Report) remindOfBackups(nodes []*wire.HealthAnswer) {
	var ahead *wire.HealthAnswer
	hasKeys := false
	for _, count := range r.Keys { // Before release 6, only the metrics tell.
		hasKeys = hasKeys || count > 0
	}
	for _, h := range nodes {
		hasKeys = hasKeys || h.HasKeys
		// Names sort by date, and merging the newest backup also settles its predecessors.
		if b := h.Backup; b != nil && b.Ahead != "" && (ahead == nil || b.Ahead > ahead.Backup.Ahead) {
			ahead = h
		}
	}
	if ahead != nil {
		r.remindToMerge(ahead)
	}
	for _, h := range nodes {
		switch b := h.Backup; {
		case b == nil || b.Failure != "" || b.AwaitsRelease:
		case b.Trouble != "":
			r.Warn("backup_trouble", "%s: backups cannot be checked or updated: %s", h.Name, b.Trouble)
		case b.Gone:
			r.Warn("backup_gone", "%s: the last backup is missing or damaged", h.Name)
		}
		if h.Backup != nil && h.Backup.DeletionDenied {
			r.Warn("backup_retention", "%s may not delete expired backups", h.Name)
		}
	}
	explained := slices.ContainsFunc(r.Findings, func(f kms.Finding) bool {
		return slices.Contains([]string{"backup", "backup_held", "backup_trouble", "backup_gone"}, f.Check)
	})
	switch b := r.Backup; {
	case b != nil && b.OldShares:
		r.Warn("backup_shares", "the newest scheduled backup needs the key shares from before the rekey")
	case hasKeys && noBackupFound(b) && !explained:
		r.Warn("backup_none", "the cluster has keys, but no scheduled backup was found")
		if b != nil { // A schedule is set.
			r.Findings[len(r.Findings)-1].Advice = awaitSchedule
		}
	}
}

func (r *Report) remindToMerge(h *wire.HealthAnswer) {
	r.Warn(BackupAhead, "a backup that node %s found has changes that the cluster has lost", h.Name)
	at := cmp.Or(h.Backup.Destination, "DESTINATION")
	f := &r.Findings[len(r.Findings)-1]
	f.Advice = withFile(f.Advice, strings.TrimSuffix(at, "/")+"/"+h.Backup.Ahead)
	if h.Backup.Destination == "" {
		f.Advice += ". DESTINATION is the backup.to setting of " + h.Name
	} else if !strings.HasPrefix(at, "s3://") {
		f.Advice += ". That path is on node " + h.Name
	}
}

func withFile(advice, path string) string {
	return strings.Replace(advice, "FILE", text.ShellWord(path), 1)
}

// MergeAdvice returns the advice for a backup that is ahead of the cluster, or "".
func (r *Report) MergeAdvice() string {
	if i := slices.IndexFunc(r.Findings, isBackupAhead); i >= 0 {
		return r.Findings[i].Advice
	}
	return ""
}

func isBackupAhead(f kms.Finding) bool { return f.Check == BackupAhead }

// collectBackupAhead prefers the reminder in the cluster status, which covers all members and has the full path.
func (r *Report) collectBackupAhead(a *kms.ClusterStatusAnswer) {
	i := slices.IndexFunc(a.Findings, isBackupAhead)
	if i < 0 {
		return
	}
	if r.MergeAdvice() == "" {
		r.Warn(BackupAhead, "%s", a.Findings[i].Text)
	}
	r.Findings[slices.IndexFunc(r.Findings, isBackupAhead)].Advice = a.Findings[i].Advice
}
