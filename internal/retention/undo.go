package retention

import (
	"cmp"

	"github.com/lockstep-kms/lockstep/kms"
)

// HideUndoValues soft-deletes the values of s that were overwritten or deleted at or after since, the time from which
// its mount was KV version 1. They also become UndoOnly. It reports whether s changed.
func HideUndoValues(s *kms.Secret, since, now int64) (changed bool) {
	for i, before := range s.Versions {
		v := &s.Versions[i]
		if i < len(s.Versions)-1 {
			if v.Destroyed || s.Versions[i+1].Created < since {
				continue
			}
			v.Deleted = cmp.Or(v.Deleted, now)
			v.DeletedAtSource = false // No import may bring it back.
		} else if s.HasValue() || v.Deleted < since {
			continue
		}
		v.UndoOnly = true
		changed = changed || *v != before
	}
	return changed
}
