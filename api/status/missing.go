package status

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
)

// replaceLastAdvice replaces the advice of the most recent finding with the advice for the given check. The finding
// keeps its own check name, because scripts select findings by that name.
func (r *Report) replaceLastAdvice(check string) {
	r.Findings[len(r.Findings)-1].Advice = Advice[check]
}

// hasLeader reports whether any node that responded knows of a leader.
func (r *Report) hasLeader() bool {
	return slices.ContainsFunc(r.Nodes, func(n *Reported) bool {
		h := n.Health
		return h != nil && !n.LeftBehind && !h.CutOff && (h.Leader || h.LeaderName != "" || h.CanWrite)
	})
}

// mostNodesUnreachable reports whether more than half of the addresses do not respond. The cluster may then have lost
// its quorum even if a node still names a leader, because a leader notices the loss only after a while.
func (r *Report) mostNodesUnreachable() bool {
	silent := 0
	for _, n := range r.Nodes {
		if n.Health == nil {
			silent++
		}
	}
	return 2*silent > len(r.Nodes)
}

// judgeUnreachable warns about an address that does not respond. It advises removing the node only if there is a leader
// and most addresses respond. In any other case, removal may be impossible, and the node may hold the newest state.
func (r *Report) judgeUnreachable(n *Reported) {
	if r.isAway(n.Addr) { // A Watch has names for addresses.
		return
	}
	r.Warn("unreachable", "%s is not responding: %s", n.Addr, n.Error)
	switch {
	case strings.Contains(n.Error, "certificate has expired"):
		r.replaceLastAdvice("certificate")
	case !r.hasLeader(), r.mostNodesUnreachable(), r.mayMissSite():
		r.replaceLastAdvice("needed")
	}
}

// judgeLeaderless warns if nodes of an initialized cluster respond but none of them knows of a leader.
func (r *Report) judgeLeaderless() {
	initialized := func(n *Reported) bool {
		return n.Health != nil && n.Health.Initialized && !IsQuarantined(n.Health)
	}
	if !r.hasLeader() && slices.ContainsFunc(r.Nodes, initialized) {
		r.WarnLeaderless()
	}
}

// WarnLeaderless warns that no leader is known.
func (r *Report) WarnLeaderless() {
	r.Warn("no_leader", "no reachable node knows of a leader: %s", "the majority may be lost")
	if r.HasSites() {
		r.replaceLastAdvice("site_no_leader")
	}
}

// JudgeUnasked looks at the members whose addresses were not queried. It warns about those that are down or sealed.
func (r *Report) JudgeUnasked(members []kms.Member) {
	for _, m := range members {
		r.unasked = r.unasked || !r.Asked(m)
		switch {
		case r.Asked(m), r.isAway(m.Name):
		case !m.Healthy:
			r.Warn("unwell", "%s is unhealthy: %s", m.Name, cmp.Or(m.Reason, "no leader reports its status"))
		case m.Sealed:
			r.Warn("sealed", "%s is sealed", m.Name)
		}
	}
}

// Asked reports whether the member's address was queried.
func (r *Report) Asked(m kms.Member) bool {
	return slices.ContainsFunc(r.Nodes, func(n *Reported) bool {
		return n.Addr == m.APIAddr || n.Health != nil && n.Health.Name == m.Name
	})
}
