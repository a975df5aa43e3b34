package status

import (
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
)

// judgeUnmerged warns until the changes of all nodes that were left behind at a site are merged or given up. The nodes
// may long have been replaced or removed.
func (r *Report) judgeUnmerged(s kms.Site) {
	if len(s.Unmerged) > 0 {
		r.Warn("unmerged", "site %s may have keys and revocations that are not merged yet, from %s", s.Name,
			strings.Join(s.Unmerged, ", "))
	}
}
