package cluster

import (
	"context"
	"time"

	"github.com/lockstep-kms/lockstep/server/cluster/membership"
)

// AbsentMembers returns, by name, the time in ms until which each member that is out of contact may still serve. If no
// leader responds, that can be any member, including this one.
func (n *Node) AbsentMembers(ctx context.Context) map[string]int64 {
	members, fromLeader := n.listMembers(ctx)
	v, now := n.fsm.View(), n.Clock()
	until := map[string]int64{}
	for _, m := range members {
		left := max(n.longestBound(v, now), membership.LongestSiteBound(v, m.Site, now))
		if m.LeaseLeft != nil {
			left = *m.LeaseLeft
		}

		isAbsent := !fromLeader || m.Away || m.Unreachable
		if isAbsent && left > 0 {
			until[m.Name] = now + left.Milliseconds()
		}
	}
	return until
}

// withLeases sets each member's LeaseLeft.
func (n *Node) withLeases(g *leadership, members []Member) []Member {
	ends := map[string]time.Duration{}
	for _, h := range n.leaseHolders(g) {
		ends[h.id] = g.leaseEnd(h)
	}

	for i, m := range members {
		members[i].LeaseLeft = new(max(0, ends[m.ID]-n.clock.Boot()))
	}
	return members
}
