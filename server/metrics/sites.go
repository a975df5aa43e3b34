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
		"1 while this node has no contact with a leader and serves until its lease expires; omitted without a site.",
		func(s *State, _ time.Time, to emit) {
			if s.Site != "" {
				to(oneIf(s.CutOff))
			}
		}),
	gauge("open_items", "Changes that a rejoin did not apply, and that nobody has accepted, repeated or dismissed.",
		number(func(s *State) int { return s.OpenItems })),
	gauge("uncompared_states", "Former states that were merged below level 5 in the last 30 days, without open items.",
		number(func(s *State) int { return s.Uncompared })),
	siteGauge("members", "Members at a site", func(s kms.Site) int { return len(s.Nodes) }),
	siteGauge("members_healthy", "Healthy members at a site", func(s kms.Site) int { return s.Up }),
	siteGauge("voters", "Members at a site that have a vote", func(s kms.Site) int { return s.Voters }),
	siteGauge("critical", "1 if losing a site would cause a loss of quorum",
		func(s kms.Site) float64 { return oneIf(s.Critical) }),
	siteGauge("away", "1 while no member at a site is in contact", func(s kms.Site) float64 { return oneIf(s.Away) }),
	siteGauge("behind_entries", "Log entries that the most up-to-date member at a site lacks, if known",
		func(s kms.Site) int64 { return s.BehindEntries }),
	siteGauge("behind_seconds", "Time since a site had every change, at most the time since the election",
		func(s kms.Site) float64 { return s.BehindSeconds }),
	siteGauge("bound_seconds", "How long a site serves while it is cut off",
		func(s kms.Site) float64 { return s.BoundSeconds }),
	siteGauge("left_behind_nodes", "Nodes that a failover left out, and that have not joined again",
		func(s kms.Site) int { return len(s.LeftBehind) }),
	siteGauge("unmerged_nodes", "Nodes that were left behind, and whose changes were neither merged nor abandoned",
		func(s kms.Site) int { return len(s.Unmerged) }),
	siteGauge("unfenced_nodes", "Left-behind nodes that may not know of the failover",
		func(s kms.Site) int { return len(s.Unfenced) }),
}
