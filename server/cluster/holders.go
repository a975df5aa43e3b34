package cluster

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/transport"
)

// leaseHolder is a current or former member that may still hold a lease and serve from an old view.
type leaseHolder struct {
	id, name, site string
	leaseEnd       time.Duration // Clock.Boot by which any lease that the node holds has expired
	// The node was removed, replaced or left behind. It gets a removal notice, and will load no further changes.
	removed    bool
	leftBehind bool // A failover went on without the node.
}

// endless is the end of the lease of a node that a failover has left behind. Such nodes may have a leader of their own,
// which renews their leases.
const endless = time.Duration(math.MaxInt64)

// leaseHolders lists the members, and the former members that may still serve. If this leader has not heard from a
// node, it assumes a full lease from the start of its own leadership.
func (n *Node) leaseHolders(g *leadership) (all []leaseHolder) {
	v, boot, now := n.fsm.View(), n.clock.Boot(), n.Clock()
	records, common := n.memberCache.All(v), n.longestBound(v, now)
	longest := func(site string) time.Duration { return max(common, membership.LongestSiteBound(v, site, now)) }
	seen := map[string]bool{"": true}
	g.mu.Lock()
	defer g.mu.Unlock()
	// add lists a node whose lease ends by limit at the latest.
	add := func(h leaseHolder, limit time.Duration) {
		bound := longest(h.site)
		h.leaseEnd = min(limit, g.electedAt+bound+membership.MaxClockDrift(bound))
		if h.leftBehind && (limit == endless || h.site != "") {
			h.leaseEnd = limit // Another leader may have renewed its lease since this one was elected.
		} else if h.leftBehind {
			// Without sites, replacing a node after a recovery must not add a minute to the wait.
			h.leaseEnd = max(h.leaseEnd, limit-membership.CommitSlack)
		} else if c := g.members[h.id]; c != nil {
			// The member has polled this leader, so use the lease recorded then. Polling also cuts any lease from an
			// earlier leader to the same duration.
			h.leaseEnd = c.lease.End()
		}
		if !seen[h.id] && (!h.removed || h.leaseEnd > boot) {
			all = append(all, h)
		}
		seen[h.id] = true
	}
	for _, s := range n.raft.Servers() {
		add(leaseHolder{id: string(s.ID), name: string(s.Address), site: records[string(s.Address)].Site}, endless)
	}
	after := func(left int64, site string) time.Duration {
		bound := longest(site)
		// A sealed leader assumes the maximum bound, which would make a restore wait for leases that have expired.
		if recorded, known := membership.BoundAtRestore(v, left); known {
			bound = min(bound, max(recorded, membership.LongestSiteBound(v, site, now)))
		}
		return boot + membership.LeaseLeft(v, left, bound, min(now, v.LogTime()))
	}
	for name, r := range records {
		h := leaseHolder{id: r.NodeID, name: name, site: r.Site, removed: true, leftBehind: r.LeftBehind}
		switch {
		case r.Fenced:
			seen[r.NodeID] = true
		case r.Removed:
			rec, _ := v.Get(fsm.KindNode, fsm.ID(name))
			add(h, after(rec.Stamp, r.Site))
		case r.LeftBehind:
			add(h, endless)
		}
		for _, old := range r.Retired {
			seen[old.ID] = seen[old.ID] || old.Fenced
			add(leaseHolder{id: old.ID, name: name, site: old.Site, removed: true, leftBehind: old.LeftBehind},
				after(old.At, old.Site))
		}
	}
	for id := range g.members { // Include nodes removed during this leadership, whatever the records say.
		if !seen[id] {
			add(leaseHolder{id: id, name: "an earlier member", removed: true}, endless)
		}
	}
	return all
}

// leaseEnd returns h.leaseEnd, or an earlier time if h has given its lease back since it was listed.
func (g *leadership) leaseEnd(h leaseHolder) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	if c := g.members[h.id]; c != nil && c.report.Bound == 0 && !h.leftBehind {
		return min(h.leaseEnd, c.lease.End())
	}
	return h.leaseEnd
}

// isAbsent reports whether h is a node of a site that will not confirm a change soon: it has missed its heartbeats, or
// has fallen behind. The lease of such a node may last for days.
func (n *Node) isAbsent(g *leadership, h leaseHolder) bool {
	if h.id == n.nodeID || h.site == "" && !h.leftBehind {
		return false
	}
	now := n.clock.Boot()
	if h.removed || n.missesHeartbeats(g, h.id) {
		return true
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	current := g.electedAt
	if c := g.members[h.id]; c != nil {
		current = c.currentAt
	}
	return now-current > n.timing.Contact
}

func (n *Node) missesHeartbeats(g *leadership, id string) bool {
	return n.clock.Boot()-max(g.electedAt, n.raft.FollowerHeard(id)) > 2*n.timing.HeartbeatTimeout
}

// fenceFormerMembers tells the absent former members that they are out, and records which of them have stopped
// serving. Otherwise wait=all would wait for days, or for ever, once such a node is switched off.
func (n *Node) fenceFormerMembers(g *leadership) {
	if !n.mayHaveAbsentNodes() || !g.fencing.CompareAndSwap(false, true) {
		return
	}
	n.tasks.Go(func() {
		defer g.fencing.Store(false)
		former := slices.DeleteFunc(n.leaseHolders(g), func(h leaseHolder) bool {
			return !h.removed || !n.isAbsent(g, h)
		})
		ctx, cancel := context.WithTimeout(g.ctx, n.timing.Confirm)
		defer cancel()
		for i, stopped := range forEach(former, func(h leaseHolder) bool { return n.sendRemovalNotice(ctx, h) }) {
			v := n.fsm.View()
			if record, revision, _ := membership.Find(v, former[i].name); stopped && record.Fence(former[i].id) {
				// After a failure, the next round asks again.
				_, _ = n.writeNodeRecord(g.ctx, v, record, revision, "node.fenced")
			}
		}
		transport.Pause(ctx, n.timing.Confirm)
	})
}
