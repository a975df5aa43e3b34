package ceremony

import (
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/kms/redact"
)

type (
	// RejoinSiteRequest brings back the nodes of a site that a failover or recovery left behind. It merges what only
	// they have, repeats their revocations, and lets them join. It changes nothing unless Yes or Agreed confirms it.
	RejoinSiteRequest struct {
		Site string `json:"-" path:"site" is:"required,noted,SiteName"` // the site that was left behind; - if unnamed
		// A threshold of the key shares that were valid at that site. A dry run without shares only asks the nodes
		// which shares they need.
		KeyShares []redact.SensitiveString `json:"key_shares,omitempty" is:"KeyShares"`
		// The nodes of which whatever cannot be merged is given up.
		GiveUp []string `json:"give_up,omitempty" is:"noted,NodeNames"`
		// Report what would change, and change nothing.
		DryRun bool `json:"dry_run,omitempty" is:"noted"`
		// Confirm the rejoin regardless of what it changes.
		Yes bool `json:"yes,omitempty" is:"noted"`
		// The value of `list` in an earlier response, to confirm exactly the changes that it listed.
		Agreed string `json:"agreed,omitempty" is:"noted,RevivedList"`
	}

	// RejoinSiteAnswer says what a rejoin did or would do.
	RejoinSiteAnswer struct {
		Site string `json:"site"` // the site that was left behind
		// whether the changes were made; the site is wholly back only if `unfinished` is empty too
		Done bool `json:"done"`
		// the number of key shares that are needed
		Threshold int `json:"threshold"`
		// the merge of the node that has the most, or several merges if the nodes went different ways
		Merges  []MergeSnapshotAnswer `json:"merges"`
		Joined  []string              `json:"joined"`             // the nodes that are members afterwards
		GivenUp []string              `json:"given_up,omitempty"` // the nodes whose changes are given up
		// the nodes that are not wholly merged or have not joined, each with the reason and the remedy
		Unfinished []Difference `json:"unfinished"`
		// List is a token that identifies these changes. Send it as `agreed` to confirm them.
		List string `json:"list,omitempty"`
	}

	// FormerState is what a node had when it was left behind. It keeps that after it has joined again.
	FormerState struct {
		Path  string    `json:"path"`  // the directory on the node
		Since time.Time `json:"since"` // when the node set it aside
		// when the node removes it; absent until it has been merged or given up
		Until *time.Time `json:"until,omitempty"`
	}
)

// RejoinTerms returns the parameters that share holders agree to for a rejoin, or only for its dry run.
func RejoinTerms(site string, giveUp []string, dryRun bool) Terms {
	effect := "merges its keys, secrets and revocations; its nodes join"
	if dryRun {
		effect = "a dry run, which changes nothing"
	}
	list := []Term{{"site", site}, {"effect", effect}}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(giveUp))) {
		list = append(list, Term{"gives up", "what only " + name + " has"})
	}
	return Terms{KindRejoin, list}
}
