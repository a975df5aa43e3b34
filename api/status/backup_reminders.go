package status

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/text"
)

// remindOfBackups compares the backups with the cluster, given the health of its current nodes.
func (r *Report) remindOfBackups(nodes []*wire.HealthAnswer) {
	var ahead *wire.HealthAnswer
	hasKeys := false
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
			r.Warn(backupTrouble, h.Name, b.Trouble)
		case b.Gone:
			r.Warn(backupGone, h.Name)
		}
		if h.Backup != nil && h.Backup.DeletionDenied {
			r.Warn(backupRetention, h.Name)
		}
	}
	switch b := r.Backup; {
	case b != nil && b.OldShares:
		r.Warn(backupShares)
	case !hasKeys || !noBackupFound(b) || r.Has(backupFailed, backupHeld, backupTrouble, backupGone):
	case b != nil: // A schedule is set.
		r.Warn(backupAwaited)
	default:
		r.Warn(backupNone)
	}
}

func (r *Report) remindToMerge(h *wire.HealthAnswer) {
	at := h.Backup.Destination
	file := text.ShellWord(strings.TrimSuffix(cmp.Or(at, "DESTINATION"), "/") + "/" + h.Backup.Ahead)
	switch {
	case at == "":
		r.Warn(aheadSomewhere, h.Name, file)
	case strings.HasPrefix(at, "s3://"):
		r.Warn(backupAhead, h.Name, file)
	default:
		r.Warn(aheadOnNode, h.Name, file)
	}
}

// MergeAdvice returns the advice for a backup that is ahead of the cluster, or "".
func (r *Report) MergeAdvice() string {
	if i := slices.IndexFunc(r.Findings, isBackupAhead); i >= 0 {
		return r.Findings[i].Advice()
	}
	return ""
}

func isBackupAhead(f Finding) bool { return f.is(backupAhead) }

// collectBackupAhead prefers the advice in the cluster status, which covers all members and has the full path.
func (r *Report) collectBackupAhead(all []Finding) {
	theirs, ours := slices.IndexFunc(all, isBackupAhead), slices.IndexFunc(r.Findings, isBackupAhead)
	if theirs >= 0 && ours >= 0 {
		r.Findings[ours].attribute(all[theirs])
	} else if theirs >= 0 {
		r.Findings = append(r.Findings, all[theirs])
	}
}
