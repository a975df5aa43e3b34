package statuscmd

import (
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// formatBackup describes the newest backup.
func formatBackup(b *ceremony.BackupAnswer, unknown bool, now time.Time) string {
	switch {
	case unknown:
		return "unknown"
	case b == nil:
		return "none scheduled"
	case b.AwaitsRelease && b.Made == nil:
		return "none until the restore is released"
	case b.Made == nil && (b.Failure != "" || b.Trouble != "" || b.Gone):
		return "none found"
	case b.Made == nil:
		return "none yet"
	}
	age := now.Sub(*b.Made).Truncate(time.Second)
	return fmt.Sprintf("%s (%s ago), %s", b.Made.Format(time.RFC3339), age, status.Size(b.Bytes))
}

// judgeLocalBackups names the nodes that back up to their own disk. That is only a recommendation, because another
// program may copy the backups elsewhere.
func judgeLocalBackups(r *status.Report) {
	var names []string
	for _, n := range r.Nodes {
		if h := n.Health; h != nil && h.Backup != nil && h.Backup.Local {
			names = append(names, h.Name)
		}
	}

	if names != nil {
		r.Warn(status.LocalBackups, strings.Join(names, ", "))
	}
}
