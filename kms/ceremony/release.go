package ceremony

import "time"

type (
	// ReleaseRequest resumes the deletions that were put on hold after a restore, a recovery, an outage or a clock
	// jump. If that would destroy keys immediately, the request must confirm it with Agreed or Destroy.
	ReleaseRequest struct {
		// list the deletions on hold without releasing them
		DryRun bool `json:"dry_run,omitempty" is:"noted"`
		// Agreed is the value of `list` in an earlier response. It confirms that the keys in that response may be
		// destroyed.
		Agreed string `json:"agreed,omitempty" is:"noted,HeldList"`
		// confirm that every key whose deletion date has passed may be destroyed
		Destroy bool `json:"destroy,omitempty" is:"noted"`
		// resume scheduled backups and rotations, but keep deletions on hold
		HoldDeletions bool `json:"hold_deletions,omitempty" is:"noted"`
	}

	// ReleaseAnswer lists the deletions that were on hold.
	ReleaseAnswer struct {
		Released bool `json:"released"`
		// the keys with a deletion on hold, earliest date first; at most 1,000
		Keys []HeldKey `json:"keys"`
		Held int       `json:"held"` // the total number of deletions on hold
		// the number of deletions that are due and need no approval; releasing the hold carries them out immediately
		Passed int `json:"passed"`
		// List is a token that identifies the deletions that take place as soon as the hold is released. Send it as
		// `agreed` to confirm them.
		List string    `json:"list,omitempty"`
		Now  time.Time `json:"now"` // the current time according to the voters' clocks

		// AheadSeconds is the number of seconds by which the timestamps in the cluster's log were ahead of the voters'
		// clocks.
		AheadSeconds int64 `json:"ahead_seconds,omitempty"`
		// whether releasing the hold also sets the log's time back to the voters' clocks
		SetBack bool `json:"set_back,omitempty"`
		// reasons to keep deletions on hold, such as nodes that have not rejoined
		Warnings []string `json:"warnings,omitempty"`
		// Paused is true if a restored cluster is still waiting for the release that resumes key rotations and
		// scheduled backups.
		Paused *bool `json:"paused,omitempty"`
	}

	// HeldKey is a key with a deletion on hold. The deletion is of either the key itself or its imported material.
	HeldKey struct {
		ARN    string    `json:"arn"`
		What   string    `json:"what"` // the object to be destroyed: "key" or "imported material"
		Date   time.Time `json:"date"`
		Passed bool      `json:"passed"` // whether the deletion date has passed
		// whether the deletion also needs approval, so that a release alone does not carry it out
		NeedsApproval bool `json:"needs_approval,omitzero"`
	}
)
