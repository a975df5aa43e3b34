package metrics

import (
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// siteGauge defines a metric with a value for each site. A negative value means unknown and is skipped.
func siteGauge[N int | int64 | float64](name, help string, read func(kms.Site) N) metricDef {
	return gauge("site_"+name, help+"; exported by the leader only.", func(s *State, _ time.Time, to emit) {
		for _, site := range s.Sites {
			if n := read(site); n >= 0 {
				to(float64(n), site.Name)
			}
		}
	}, "site")
}

var siteMetrics = []metricDef{
	gauge("site_info", "Always 1. The label gives this node's site.", func(s *State, _ time.Time, to emit) {
		if s.Site != "" {
			to(1, s.Site)
		}
	}, "site"),
	gauge("cut_off",
		"1 while this node has no contact with a leader but keeps serving requests until its lease "+
			"expires. Exported only by nodes that have the site setting.",
		func(s *State, _ time.Time, to emit) {
			if s.Site != "" {
				to(oneIf(s.CutOff))
			}
		}),
	gauge("open_items",
		"Number of unmerged changes that await an operator's decision. These changes come from nodes "+
			"that returned after a failover or recovery.",
		number(func(s *State) int { return s.OpenItems })),
	gauge("uncompared_states",
		"Number of possibly incomplete merges in the last 30 days. Below level 5, the cluster did not "+
			"record which changes a rejoin skipped.",
		number(func(s *State) int { return s.Uncompared })),
	siteGauge("members", "Members at a site", func(s kms.Site) int { return len(s.Nodes) }),
	siteGauge("members_healthy", "Healthy members at a site", func(s kms.Site) int { return s.Up }),
	siteGauge("voters", "Members at a site that have a vote", func(s kms.Site) int { return s.Voters }),
	siteGauge("critical", "1 if losing a site would cause a loss of quorum",
		func(s kms.Site) float64 { return oneIf(s.Critical) }),
	siteGauge("away", "1 while the leader has no contact with any member at a site",
		func(s kms.Site) float64 { return oneIf(s.Away) }),
	siteGauge("behind_entries",
		"Replication lag of a site's most up-to-date member, in Raft log entries. Omitted if unknown",
		func(s kms.Site) int64 { return s.BehindEntries }),
	siteGauge("behind_seconds",
		"Replication lag of a site: the time since any of its members was last known to be up to date. "+
			"Capped at the time since the leader was elected",
		func(s kms.Site) float64 { return s.BehindSeconds }),
	siteGauge("bound_seconds",
		"How long a site's nodes can keep serving requests after they lose contact with the leader",
		func(s kms.Site) float64 { return s.BoundSeconds }),
	siteGauge("left_behind_nodes",
		"Number of nodes that were excluded from the cluster by a failover and have not rejoined",
		func(s kms.Site) int { return len(s.LeftBehind) }),
	siteGauge("unmerged_nodes",
		"Number of nodes that a failover left behind and whose data has not been merged or abandoned",
		func(s kms.Site) int { return len(s.Unmerged) }),
	siteGauge("unfenced_nodes",
		"Number of nodes that were excluded from the cluster by a failover and may not have learned of "+
			"their exclusion",
		func(s kms.Site) int { return len(s.Unfenced) }),
}
