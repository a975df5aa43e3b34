package status

import (
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/internal/text"
)

// MarkLeftBehind sets LeftBehind in the nodes. Judge and JudgeSites include it.
func (r *Report) MarkLeftBehind() {
	for _, n := range r.Nodes {
		n.LeftBehind = slices.ContainsFunc(r.Nodes, func(o *Reported) bool { return o.Health.Supersedes(n.Health) })
	}
}

// judgeSuperseded names the nodes that run on a copy which the cluster has left, and do not know it.
func (r *Report) judgeSuperseded() {
	var old, current []string
	for _, n := range r.Nodes {
		switch h := n.Health; {
		case h == nil, h.Epoch == 0, h.Reason == "quarantined":
		case n.LeftBehind:
			old = append(old, h.Name)
		default:
			current = append(current, h.Name)
		}
	}
	if len(old) == 0 {
		return
	}
	r.Warn(superseded, strings.Join(old, ", "), text.Plural(len(old), "was", "were"), strings.Join(current, ", "),
		sitename.Rejoin(r.anySite()))
}
