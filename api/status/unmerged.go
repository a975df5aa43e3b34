package status

import (
	"strings"

	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/kms"
)

// judgeUnmerged warns until the changes of all nodes that were left behind at a site are merged or given up. The nodes
// may long have been replaced or removed.
func (r *Report) judgeUnmerged(s kms.Site) {
	if len(s.Unmerged) > 0 {
		r.Warn("unmerged", "%s may have keys and revocations that are not merged yet, from %s",
			sitename.Or(s.Name, "old data directories"), strings.Join(s.Unmerged, ", "))
		r.adviseRejoin(s.Name)
	}
}

// adviseRejoin applies ForSite to the most recent finding.
func (r *Report) adviseRejoin(site string) {
	f := &r.Findings[len(r.Findings)-1]
	f.Advice = ForSite(f.Advice, site)
}

// anySite returns what stands for an unknown site in advice.
func (r *Report) anySite() string {
	if r.HasSites() {
		return "SITE"
	}
	return sitename.None
}
