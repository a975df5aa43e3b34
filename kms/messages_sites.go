package kms

import (
	"time"
)

// The messages about sites. A site is a group of nodes that may fail or be cut off together, such as a data center.
type (
	// SitesAnswer describes the sites of the cluster.
	SitesAnswer struct {
		Sites []Site `json:"sites"` // the sites by name; the unnamed site only while it awaits a rejoin
		// Leader is the name of the leader, whose view this is. It is empty if the node that responded hears no leader.
		// Only that node's own site is then known not to be away.
		Leader string `json:"leader,omitempty"`
		// Unplaced lists the members that have no site, if other members have one.
		Unplaced []string `json:"unplaced,omitempty"`
		// Switching says whether votes are still moving after a switchover or a failover.
		Switching bool `json:"switching"`
	}

	// Site describes one site.
	Site struct {
		Name   string   `json:"name"`   // the value of its nodes' setting site, or - for the nodes without one
		Nodes  []string `json:"nodes"`  // the names of its members
		Up     int      `json:"up"`     // the number of its members that are in contact, healthy and unsealed
		Voters int      `json:"voters"` // the number of its members that vote
		Leads  bool     `json:"leads"`  // whether the leader is at this site
		// Sealed is the number of its members that are in contact and healthy, but sealed.
		Sealed int `json:"sealed,omitzero"`
		// PastBound is the number of those in Up that were last up to date longer ago than the bound, and do not serve.
		PastBound int `json:"past_bound,omitzero"`
		// Critical says whether the loss of this site would leave the others without a majority of the voters.
		Critical bool `json:"critical"`
		// Away says whether none of its members is in contact.
		Away bool `json:"away"`
		// BehindEntries is the number of log entries that its furthest member lacks, or -1 if that is unknown.
		BehindEntries int64 `json:"behind_entries"`
		// BehindSeconds is the time since one of its members was last known to have every change. If that was before
		// the leader's election, it is the time since the election.
		BehindSeconds float64 `json:"behind_seconds"`
		// BoundSeconds is the revocation bound of its nodes: how long they serve while they are cut off.
		BoundSeconds float64 `json:"bound_seconds"`
		// OwnBound says whether the site has a bound of its own. Otherwise the setting revocation_bound applies.
		OwnBound bool `json:"own_bound"`
		// ServesUntil is the latest time until which present or former members that are out of contact may serve. It is
		// absent if there are none. It does not cover Unfenced.
		ServesUntil *time.Time `json:"serves_until,omitempty"`
		// LeftBehind lists its nodes that a failover left out, and that have not joined again.
		LeftBehind []string `json:"left_behind,omitempty"`
		// Unfenced lists those of LeftBehind that are not known to have heard of the failover. If they run, they may
		// serve for any length of time.
		Unfenced []string `json:"unfenced,omitempty"`
		// Unmerged lists its nodes that were left behind, and whose changes were neither merged nor given up.
		Unmerged []string `json:"unmerged,omitempty"`
	}

	// SetSiteBoundRequest sets how long the nodes of a site serve while they are cut off.
	SetSiteBoundRequest struct {
		Site string `json:"-" path:"site" is:"required,noted,SiteName"` // the name of the site
		// Bound is a duration from 1s to 7d, or "default" for the value of the setting revocation_bound.
		Bound string `json:"bound" is:"required,SiteBound"`
	}

	// SwitchoverSiteRequest moves the votes and the leadership to a site.
	SwitchoverSiteRequest struct {
		Site string `json:"-" path:"site" is:"required,noted,SiteName"` // the name of the site
		// Yes agrees that a cluster of three or more voters is left with fewer. Without it, such a switchover is
		// refused as a conflict, with the reason few_voters.
		Yes bool `json:"yes,omitempty"`
	}
)

// SafeVoters is the least number of voters of which one may fail.
const SafeVoters = 3

// ReasonFewVoters is the reason of the error for a switchover that needs SwitchoverSiteRequest.Yes.
const ReasonFewVoters = "few_voters"

// FewVotersRisk says in a clause what a cluster risks with the given number of voters, or returns "" if it has enough.
func FewVotersRisk(voters int) string {
	switch voters {
	case 1:
		return "with 1 voter, an acknowledged change can be lost with a single disk"
	case 2:
		return "with 2 voters, the failure of either one stops all writes"
	}
	return ""
}

// MaxSiteBound is the longest revocation bound that a site can have.
const MaxSiteBound = 7 * 24 * time.Hour

// ParseSiteBound parses the revocation bound of a site: a Go duration, a number of days such as 3d, or "default", for
// which it returns 0. An invalid value yields a CodeValidation error.
func ParseSiteBound(value string) (time.Duration, error) {
	if value == "default" {
		return 0, nil
	}
	d, err := ParseDuration(value)
	if err != nil || d < MinRevocationBound || d > MaxSiteBound {
		return 0, Errorf(CodeValidation,
			"The revocation bound of a site must be a duration from 1s to 7d, such as 90m, 36h or 3d, or the "+
				"word default.")
	}
	return d.Truncate(time.Millisecond), nil
}
