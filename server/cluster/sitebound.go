package cluster

import (
	"context"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
)

type siteBoundRequest struct {
	Site  string        `cbor:"1,keyasint"`
	Bound time.Duration `cbor:"2,keyasint"`
}

// SetSiteBound sets how long the leases of a site's nodes last. With 0, the setting revocation_bound applies again.
func (n *Node) SetSiteBound(ctx context.Context, site string, bound time.Duration) (index uint64, err error) {
	return changeAtLeader(ctx, n, methodSiteBound, siteBoundRequest{site, bound}, n.serveSiteBound)
}

func (n *Node) serveSiteBound(ctx context.Context, q siteBoundRequest) (uint64, error) {
	if _, err := n.currentLeadership(); err != nil {
		return 0, err
	}
	v := n.fsm.View()
	if err := checkSite(v, q.Site); err != nil {
		return 0, err
	}
	return n.changeSites(ctx, membership.SetSiteBound(v, q.Site, q.Bound, n.LogNow()))
}

// longestBound returns how long a lease may last at a site without a bound of its own.
func (n *Node) longestBound(v *fsm.View, now int64) time.Duration {
	return max(n.cfg.LongestRevocationBound(), n.noteCommonBound(), membership.LongestSiteBound(v, "", now))
}

// KeepLeaseBound must be called just before a restore sets revocation_bound to next. Otherwise a leader that starts
// afterwards would not know of the longer lease of a node that is cut off.
func (n *Node) KeepLeaseBound(ctx context.Context, next time.Duration) error {
	v := n.fsm.View()
	longest := n.longestBound(v, n.Clock())
	needed := longest > next
	for _, r := range n.memberCache.All(v) {
		needed = needed || r.Removed || len(r.Retired) > 0 // See membership.BoundAtRestore.
	}
	if !needed {
		return nil
	}
	_, err := n.changeSites(ctx, membership.OutlastRestore(v, longest, n.LogNow()))
	return err
}

// cachedSiteBound is the result of siteBound for one view.
type cachedSiteBound struct {
	view  *fsm.View
	bound time.Duration
}

// siteBound returns the revocation bound of this node's site, or 0 if it has none. The site counts only once it is in
// the node's record, because a new leader finds the length of the node's lease there.
func (n *Node) siteBound() time.Duration {
	site := n.id.cfg.Site
	if site == "" {
		return 0
	}
	v, cached := n.fsm.View(), n.siteBoundCache.Load()
	if cached == nil || cached.view != v {
		cached = &cachedSiteBound{view: v}
		if record, _, _ := membership.Find(v, n.name); record.NodeID == n.nodeID && record.Site == site {
			cached.bound = membership.SiteBound(v, site)
		}
		n.siteBoundCache.Store(cached)
	}
	return cached.bound
}

// Bound returns how long a lease of this node lasts.
func (n *Node) Bound() time.Duration {
	if own := n.siteBound(); own > 0 {
		return own
	}
	return n.cfg.RevocationBound()
}

// CutOff reports whether this node has a site, is out of contact with the leader, and still has a lease. It also
// returns the rest of that lease.
func (n *Node) CutOff() (leaseLeft time.Duration, cutOff bool) {
	if n.id.cfg.Site == "" || n.stateIsRecent() {
		return 0, false
	}
	left := n.lease.Left()
	return left, left > 0
}

// extendLease renews the lease at once if the site's bound has grown, so that the new bound protects the site as soon
// as the operator's command returns. After a failure the next poll does it.
func (n *Node) extendLease(ctx context.Context) {
	if bound := n.lease.Period().Bound; bound > 0 && bound < n.siteBound() {
		_ = n.Confirm(ctx)
	}
}
