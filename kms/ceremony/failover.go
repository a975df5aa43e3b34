package ceremony

import (
	"time"

	"github.com/lockstep-kms/lockstep/kms/redact"
)

// The messages with which a site takes over from voters that are lost.
type (
	// FailoverRequest makes the nodes of a site the cluster's voters, while there is no leader.
	FailoverRequest struct {
		Site      string                   `json:"site"`            // the site that takes over; - without named sites
		KeyShares []redact.SensitiveString `json:"key_shares"`      // a threshold of the key shares
		Drill     bool                     `json:"drill,omitempty"` // whether to check and report, and change nothing
		// Survivors is the list that a drill returned. If it is given, the failover is refused unless all these nodes
		// take part.
		Survivors []string `json:"survivors,omitempty"`
	}

	// FailoverAnswer describes a failover, or for a drill what it would do.
	FailoverAnswer struct {
		Site string `json:"site"` // the site that takes over
		Done bool   `json:"done"` // whether the site has taken over; false for a drill
		// Refusal is the reason why a failover would be refused now. Only a drill has it. The other fields then
		// describe a failover after the loss of all other sites.
		Refusal    string   `json:"refusal,omitempty"`
		Survivors  []string `json:"survivors"`   // the nodes that take part
		Voters     []string `json:"voters"`      // those of the survivors that get the votes
		LeftBehind []string `json:"left_behind"` // the members that do not take part
		// Sealed lists the survivors that are sealed. They serve once they are unsealed.
		Sealed    []string `json:"sealed,omitempty"`
		From      string   `json:"from"`       // the survivor with the furthest log, which the cluster continues
		LastIndex uint64   `json:"last_index"` // the last entry of that log
		// HeardIndex is the highest index that the survivors know any member to have reached. The entries between
		// LastIndex and it are missing. Later ones may be missing too.
		HeardIndex uint64 `json:"heard_index"`
		// CompleteAt is a time up to which the log has every acknowledged change. Later changes may be missing.
		CompleteAt time.Time `json:"complete_at"`
		Epoch      uint64    `json:"epoch,omitzero"` // the epoch that the failover began
		// Warnings names the nodes that respond but cannot take part, and says if votes are still missing.
		Warnings []string `json:"warnings,omitempty"`
		// LeftBehindAddrs lists the API addresses of the members that do not take part. A caller that reaches one of
		// them can find out whether it is only cut off.
		LeftBehindAddrs []string `json:"left_behind_addrs,omitempty"`
	}
)

// FailoverTerms returns the parameters that share holders agree to for a failover, or only for its drill.
func FailoverTerms(site string, drill bool) Terms {
	effect := "takes over; changes that it lacks are left behind"
	if drill {
		effect = "a drill, which changes nothing"
	}
	return Terms{KindFailover, []Term{{"site", site}, {"effect", effect}}}
}
