package status

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// maxSiteLagSeconds is how far a site may be behind without a warning, as in the alert LockstepSiteBehind.
const maxSiteLagSeconds = 30

// HasSites reports whether any node is known to have a site.
func (r *Report) HasSites() bool {
	return HasNamedSites(r.Sites) ||
		slices.ContainsFunc(r.Nodes, func(n *Reported) bool { return n.Health != nil && n.Health.Site != "" })
}

// HasNamedSites reports whether the list, which may be nil, has more than the unnamed site.
func HasNamedSites(all *kms.SitesAnswer) bool {
	return all != nil && slices.ContainsFunc(all.Sites, func(s kms.Site) bool { return s.Name != sitename.None })
}

// ListsSites reports whether any node has sites to list.
func (r *Report) ListsSites() bool {
	return slices.ContainsFunc(r.Nodes, func(n *Reported) bool { return n.Health.ListsSites() })
}

func (r *Report) sites() []kms.Site {
	if r.Sites == nil {
		return nil
	}
	return r.Sites.Sites
}

// isLeftBehind reports whether a failover left the named node out.
func (r *Report) isLeftBehind(name string) bool {
	return slices.ContainsFunc(r.sites(), func(s kms.Site) bool { return slices.Contains(s.LeftBehind, name) })
}

// isAway reports whether the named node's whole site is out of contact. One finding then covers all its nodes.
func (r *Report) isAway(name string) bool {
	return slices.ContainsFunc(r.sites(), func(s kms.Site) bool { return s.Away && slices.Contains(s.Nodes, name) })
}

// mayMissSite reports whether a node that does not respond may belong to a site that is cut off or lost. Such a node
// must not be removed: it returns with the link, or has changes that no other node has.
func (r *Report) mayMissSite() bool {
	return r.ListsSites() && r.Sites == nil ||
		slices.ContainsFunc(r.sites(), func(s kms.Site) bool { return s.Up == 0 || len(s.LeftBehind) > 0 })
}

// mayBeRebuilt reports whether an empty node may belong to a cluster that lives on at another site. A new cluster is
// ready for its keys only when all its nodes have met.
func (r *Report) mayBeRebuilt(h *wire.HealthAnswer) bool {
	return h.Site != "" &&
		(h.LeaderName == "" || slices.ContainsFunc(r.Nodes, func(n *Reported) bool { return n.Health == nil }))
}

// hasSeveralSites reports whether nodes of more than one site have responded.
func (r *Report) hasSeveralSites() bool {
	sites := map[string]bool{}
	for _, n := range r.Nodes {
		if n.Health != nil {
			sites[n.Health.Site] = true
		}
	}
	return len(sites) > 1
}

// judgeCutOff warns about the nodes that serve without a leader, in one finding for each site.
func (r *Report) judgeCutOff() {
	var order []string
	names, left := map[string][]string{}, map[string]float64{}
	for _, n := range r.Nodes {
		h := n.Health
		if h == nil || n.LeftBehind || !isCutOff(h) {
			continue
		}
		if names[h.Site] == nil {
			order, left[h.Site] = append(order, h.Site), h.ServesForSeconds
		}
		names[h.Site], left[h.Site] = append(names[h.Site], h.Name), min(left[h.Site], h.ServesForSeconds)
	}
	for _, site := range order {
		r.Warn(cutOff, strings.Join(names[site], ", "), site,
			text.Plural(len(names[site]), "is cut off, and serves", "are cut off, and serve"), Span(left[site]))
	}
}

func isCutOff(h *wire.HealthAnswer) bool { return h.CutOff && h.CanServeCrypto }

// IsQuarantined reports whether a node looks as it does after a failover has left it behind.
func IsQuarantined(h *wire.HealthAnswer) bool { return h.Reason == "quarantined" }

// JudgeSites adds only the warnings about sites. Judge includes them.
func (r *Report) JudgeSites(now time.Time) {
	r.MarkLeftBehind()
	r.judgeSuperseded()
	r.judgeCutOff()
	if r.Sites == nil {
		return
	}
	for _, s := range r.Sites.Sites {
		r.judgeSite(s, now)
		r.judgeUnmerged(s)
	}
	if names := r.Sites.Unplaced; len(names) > 0 {
		r.Warn(unplaced, strings.Join(names, ", "), text.Plural(len(names), "has", "have"))
	}
	if r.Sites.Switching {
		r.Warn(switching)
	}
}

func (r *Report) judgeSite(s kms.Site, now time.Time) {
	if len(s.Unfenced) > 0 {
		r.Warn(unfenced, strings.Join(s.Unfenced, ", "), sitename.At(s.Name))
	}
	switch {
	case len(s.LeftBehind) > 0:
		r.Warn(leftBehind, strings.Join(s.LeftBehind, ", "), sitename.At(s.Name), sitename.Rejoin(s.Name))
	case r.Sites.Leader == "": // Only a leader knows how the sites are.
	case len(s.Nodes) == 0 && len(s.Unmerged) > 0 && s.ServesUntil == nil: // Only its unmerged changes remain.
	case s.Away && s.ServesUntil != nil && s.ServesUntil.After(now):
		r.Warn(siteAwayServes, s.Name, Behind(s), Span(s.ServesUntil.Sub(now).Seconds()))
	case s.Away:
		r.Warn(siteAway, s.Name, Behind(s))
	case s.PastBound > 0:
		r.Warn(sitePastBound, s.Name, text.Count(s.PastBound, "node"), text.Plural(s.PastBound, "does", "do"))
	case s.BehindEntries > maxLagEntries || s.BehindSeconds > maxSiteLagSeconds:
		r.Warn(siteBehind, s.Name, Behind(s))
	}
}

// Behind describes how far a site is behind, in log entries and in time.
func Behind(s kms.Site) string {
	switch {
	case s.BehindEntries >= 0:
		return fmt.Sprintf("%d %s, %s", s.BehindEntries, text.Plural(s.BehindEntries, "entry", "entries"),
			Span(s.BehindSeconds))
	case s.BehindSeconds > 0 && !s.Away: // This is the site of a node that is cut off.
		return Span(s.BehindSeconds)
	}
	return "unknown"
}

// SiteState describes one of the sites in a word or two.
func SiteState(all *kms.SitesAnswer, s kms.Site) string {
	switch {
	case len(s.Unfenced) > 0 && s.Up == 0:
		return "may still serve"
	case len(s.LeftBehind) > 0 && s.Up == 0:
		return "left behind"
	case s.Away:
		return "away"
	case all.Leader == "":
		return "cut off"
	case s.Up == 0 && s.Sealed > 0:
		return "sealed"
	case s.Up == 0:
		return "not well"
	case s.PastBound == s.Up:
		return "past its bound"
	case s.Leads:
		return "leads"
	}
	return "follows"
}

// SiteNodes lists the members of a site and the nodes that were left behind there.
func SiteNodes(s kms.Site) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(s.Nodes, s.LeftBehind))))
}

// SiteUp says how many of a site's nodes are up. Only a leader knows that.
func SiteUp(all *kms.SitesAnswer, s kms.Site) string {
	nodes := len(SiteNodes(s))
	if all.Leader == "" {
		return fmt.Sprintf("? of %d", nodes)
	}
	return fmt.Sprintf("%d of %d", s.Up, nodes)
}

// SiteTolerance says in a sentence which site's loss would cost the majority. That is no finding, because one of two
// sites always has the majority.
func SiteTolerance(all *kms.SitesAnswer) string {
	var critical []string
	for _, s := range all.Sites {
		if s.Critical {
			critical = append(critical, s.Name)
		}
	}
	if len(critical) > 0 {
		return fmt.Sprintf("The cluster loses its quorum if site %s fails.", strings.Join(critical, " or "))
	}
	if len(all.Unplaced) > 0 {
		return "The quorum may depend on the nodes that have no site."
	}
	return "If all nodes are healthy, the cluster tolerates the loss of any one site."
}

// Span formats seconds in at most two units, such as 0.4s, 1m30s or 6d23h. It rounds down from a minute on.
func Span(seconds float64) string {
	whole := int64(seconds)
	for _, u := range []struct {
		size, part     int64
		name, partName string
	}{{86400, 3600, "d", "h"}, {3600, 60, "h", "m"}, {60, 1, "m", "s"}} {
		if whole < u.size {
			continue
		}
		if parts := whole % u.size / u.part; parts > 0 {
			return fmt.Sprintf("%d%s%d%s", whole/u.size, u.name, parts, u.partName)
		}
		return fmt.Sprintf("%d%s", whole/u.size, u.name)
	}
	return fmt.Sprintf("%gs", math.Round(seconds*10)/10)
}
