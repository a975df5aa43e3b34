package status

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
)

// adviseAs gives the last finding the advice of another check. Its own check stays, since scripts select by it.
func (r *Report) adviseAs(check string) { r.Findings[len(r.Findings)-1].Advice = Advice[check] }

// led reports whether some node that answers knows of a leader.
func (r *Report) led() bool {
	return slices.ContainsFunc(r.Nodes, func(n *Reported) bool {
		h := n.Health
		return h != nil && (h.Leader || h.LeaderName != "" || h.CanWrite)
	})
}

// mostlySilent reports whether most addresses do not respond. The majority may then be lost although a node still names
// a leader, because a leader learns of the loss only after a while.
func (r *Report) mostlySilent() bool {
	silent := 0
	for _, n := range r.Nodes {
		if n.Health == nil {
			silent++
		}
	}
	return 2*silent > len(r.Nodes)
}

// judgeSilent warns of an address that does not answer. Removing its node is advised only while there is a leader:
// without one that cannot work, and the node may hold the newest state.
func (r *Report) judgeSilent(n *Reported) {
	r.Warn("unreachable", "%s does not answer: %s", n.Addr, n.Error)
	switch {
	case strings.Contains(n.Error, "certificate has expired"):
		r.adviseAs("certificate")
	case !r.led(), r.mostlySilent():
		r.adviseAs("needed")
	}
}

// judgeLeaderless warns when nodes of an initialized cluster answer and none of them knows of a leader.
func (r *Report) judgeLeaderless() {
	initialized := func(n *Reported) bool { return n.Health != nil && n.Health.Initialized }
	if !r.led() && slices.ContainsFunc(r.Nodes, initialized) {
		r.Warn("no_leader", "no node that answers knows of a leader: %s", "the majority may be lost")
	}
}

// JudgeUnasked warns of members that are down or sealed and were not among the addresses that were asked.
func (r *Report) JudgeUnasked(members []kms.Member) {
	for _, m := range members {
		asked := slices.ContainsFunc(r.Nodes, func(n *Reported) bool {
			return n.Addr == m.APIAddr || n.Health != nil && n.Health.Name == m.Name
		})
		switch {
		case asked:
		case !m.Healthy:
			r.Warn("unwell", "%s is not well: %s", m.Name, cmp.Or(m.Reason, "no leader tells of it"))
		case m.Sealed:
			r.Warn("sealed", "%s is sealed", m.Name)
		}
	}
}
