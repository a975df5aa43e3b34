package statuscmd

import (
	"fmt"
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
