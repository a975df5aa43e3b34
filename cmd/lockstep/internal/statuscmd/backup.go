package statuscmd

import (
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/kms"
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

// localBackups names the nodes that back up to their own disk. That is only a recommendation, because another program
// may copy the backups elsewhere.
func localBackups(r *status.Report) []kms.Finding {
	var names []string
	for _, n := range r.Nodes {
		if h := n.Health; h != nil && h.Backup != nil && h.Backup.Local {
			names = append(names, h.Name)
		}
	}

	if names == nil {
		return nil
	}
	return []kms.Finding{{Check: "backup_local",
		Text: strings.Join(names, ", ") + ": backups go to the node's own disk, and would be lost with it",
		Advice: "mount the backup share, and create the directory (backup.to) on it for the node's user. " +
			"Or use a bucket, or copy the backups to another machine"}}
}
