package server

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/internal/phrase"
	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/kmserr"
)

// Sites implements gate.Cluster.
func (n *node) Sites(ctx context.Context) *kms.SitesAnswer { return sitesAnswer(n.cluster.Sites(ctx)) }

func sitesAnswer(seen *cluster.Sites) *kms.SitesAnswer {
	a := &kms.SitesAnswer{Sites: []kms.Site{}, Leader: seen.Leader, Unplaced: seen.Unplaced, Switching: seen.Switching}
	for _, s := range seen.Sites {
		if s.ServesUntil != nil {
			s.ServesUntil = new(s.ServesUntil.UTC())
		}
		a.Sites = append(a.Sites, kms.Site(s))
	}
	return a
}

// SetSiteBound implements service.Cluster.
func (n *node) SetSiteBound(ctx context.Context, site string, bound time.Duration) (uint64, error) {
	index, err := n.cluster.SetSiteBound(ctx, site, bound)
	return index, kmserr.From(err)
}

// Switchover implements service.Cluster.
func (n *node) Switchover(ctx context.Context, site string) (uint64, error) {
	index, err := n.cluster.Switchover(ctx, site)
	return index, kmserr.From(err)
}

// cutOffWarning returns a warning while this node serves without contact to the leader, and otherwise "".
func (n *node) cutOffWarning() string {
	left, cutOff := n.cluster.CutOff()
	if !cutOff || n.catalog.Sealed() {
		return ""
	}
	rest := "less than a minute"
	if left >= time.Minute {
		rest = roughDuration(left)
	}
	return fmt.Sprintf("%s from the leader: it serves for %s more, unless it is restarted", phrase.CutOff, rest)
}

// leftBehindWarning returns a reminder until every node that was left behind is merged, and is back or removed.
func (n *node) leftBehindWarning() string {
	site, awaits := n.cluster.AwaitsRejoin()
	if !awaits {
		return ""
	}
	return "nodes that a failover or recovery left behind are not merged or have not rejoined: run '" +
		sitename.Rejoin(site) + " --unseal'"
}

// peersWarning returns a warning if this node could not join again after a failover, and otherwise "".
func (n *node) peersWarning() string {
	far := n.cluster.UnlistedPeers()
	if len(far) == 0 {
		return ""
	}
	return "the 'peers' setting lists no node of another site, so this node could not join again after a " +
		"failover: add " + strings.Join(far, ", ") + " before this node's next start"
}
