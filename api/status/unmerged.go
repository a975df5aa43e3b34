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
		r.Warn(Unmerged, owner(s), strings.Join(s.Unmerged, ", "), sitename.Rejoin(s.Name))
	}
}

func owner(s kms.Site) string { return sitename.Or(s.Name, "old data directories") }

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
			if f.Kind == Unmerged && f.Args["owner"] == owner(s) && !slices.ContainsFunc(s.Unmerged, mayHaveState) {
				r.Findings[i] = replaced.With(owner(s), f.Args["nodes"], sitename.Rejoin(s.Name),
					"--give-up "+strings.Join(s.Unmerged, " --give-up "))
			}
		}
	}
}

// RejoinAdvice says what to do with the nodes that a failover left behind at a site.
func RejoinAdvice(site string) string {
	return strings.Replace(rejoinThem, "{rejoin}", sitename.Rejoin(site), 1)
}

// anySite returns what stands for an unknown site in advice.
func (r *Report) anySite() string {
	if r.HasSites() {
		return "SITE"
	}
	return sitename.None
}
