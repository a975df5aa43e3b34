package ceremony

import "time"

type (
	// ReleaseRequest lets deletions go on that are held after a restore, a recovery, an outage or a jump of the clocks.
	// If that destroys keys at once, nothing is released until the request agrees (Agreed, Destroy).
	ReleaseRequest struct {
		DryRun  bool   `json:"dry_run,omitempty" is:"noted"`         // only say what is held
		Agreed  string `json:"agreed,omitempty" is:"noted,HeldList"` // the List of an earlier answer: these keys may go
		Destroy bool   `json:"destroy,omitempty" is:"noted"`         // every key whose date has passed may go
	}

	// ReleaseAnswer says what was held.
	ReleaseAnswer struct {
		Released bool      `json:"released"`
		Keys     []HeldKey `json:"keys"`           // the earliest dates first, at most 1,000
		Held     int       `json:"held"`           // how many there are in all
		Passed   int       `json:"passed"`         // of these, how many a release destroys at once
		List     string    `json:"list,omitempty"` // stands for those; a request agrees by naming it
		Now      time.Time `json:"now"`            // by the voters' clocks

		// AheadSeconds is how far the time of the cluster's log was ahead of the clocks, and SetBack whether the
		// release mends that. It does from level 3 on.
		AheadSeconds int64 `json:"ahead_seconds,omitempty"`
		SetBack      bool  `json:"set_back,omitempty"`
	}

	// HeldKey is a key of which something would be destroyed, were it not held.
	HeldKey struct {
		ARN    string    `json:"arn"`
		What   string    `json:"what"` // "key" or "imported material"
		Date   time.Time `json:"date"`
		Passed bool      `json:"passed"` // the date has passed
	}
)
