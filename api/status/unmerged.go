package status

import (
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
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

// JudgeReplaced corrects the advice for unmerged nodes that are known to have no saved state, because empty nodes have
// replaced them. A plain rejoin would find nothing to merge.
func (r *Report) JudgeReplaced(copies []ceremony.NodeCopies) {
	mayHaveState := func(name string) bool {
		return !slices.ContainsFunc(copies, func(c ceremony.NodeCopies) bool {
			return c.Node == name && c.Reason == "" && len(c.FormerStates) == 0
		})
	}
	for _, s := range r.sites() {
		for i, f := range r.Findings {
			if f.Advice == ForSite(Advice["unmerged"], s.Name) && !slices.ContainsFunc(s.Unmerged, mayHaveState) {
				names := strings.Join(s.Unmerged, " --give-up ")
				r.Findings[i].Advice = ForSite(strings.Replace(Advice["replaced"], "NAME", names, 1), s.Name)
			}
		}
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
