package status

import (
	"slices"

	"github.com/lockstep-kms/lockstep/api/wire"
)

// judgeStall advises a restart only if every member has shown that the others could elect a leader.
func (r *Report) judgeStall(h *wire.HealthAnswer, text string) {
	c := r.census()
	isAtRisk := func(n *Reported) bool {
		o := n.Health
		if o == nil || o.UnreachablePeers == nil {
			return true
		}
		isFailingFollower := o.Name != h.Name && o.Reason != ""
		return isFailingFollower || len(*o.UnreachablePeers) > 0 || LacksDataDir(o)
	}
	voting := map[string]bool{}
	for _, n := range r.Nodes {
		if n.Health != nil && n.Health.Votes && n.Health.Name != h.Name {
			voting[n.Health.Name] = true
		}
	}

	if len(voting) > c.voters/2 && len(c.current) >= c.members && !slices.ContainsFunc(r.Nodes, isAtRisk) {
		r.Warn(stalledRestartable, h.Name, text)
	} else {
		r.Warn(stalled, h.Name, text)
	}
}
