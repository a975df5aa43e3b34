package kms

import (
	"time"

	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// The messages about how the cluster is.
type (
	// ClusterStatusAnswer says how the cluster is, what needs doing, and what it was asked in the last hour.
	ClusterStatusAnswer struct {
		Serves   bool                   `json:"serves"`                  // some node can serve cryptography
		Writes   bool                   `json:"writes"`                  // some node can take changes
		MayFail  int                    `json:"may_fail"`                // voters that may fail while the rest still takes changes; negative: it takes none now
		Nodes    []NodeStatus           `json:"nodes"`                   // every member
		Findings []Finding              `json:"findings"`                // what needs doing
		Keys     map[string]int         `json:"keys_by_state,omitempty"` // of all accounts
		Level    *LevelAnswer           `json:"level,omitempty"`         // how the cluster stands between two releases
		Backup   *ceremony.BackupAnswer `json:"backup,omitempty"`        // the newest one by schedule; nil: no node makes any
		Minutes  []Minute               `json:"minutes"`                 // the last hour, oldest first; the last minute is not over
	}

	// NodeStatus is a member and what it says of itself.
	NodeStatus struct {
		Member       Member            `json:"member"`                 // as the leader knows it
		Reported     bool              `json:"reported"`               // false for a node that is down, sealed or of release 1: the rest is not known then
		LagSeconds   float64           `json:"lag_seconds"`            // age of its view of the state; -1: not known
		Audit        string            `json:"audit,omitempty"`        // how its audit trail is, in a word or two
		DiskLasts    string            `json:"disk_lasts,omitempty"`   // until its first disk is full, in words
		Certificates []NodeCertificate `json:"certificates,omitempty"` // those that it uses
	}

	// NodeCertificate says when a certificate of a node ends.
	NodeCertificate struct {
		Name     string    `json:"name"`      // what it is for
		NotAfter time.Time `json:"not_after"` // when it ends
	}

	// Finding is something that needs doing.
	Finding struct {
		Check  string `json:"check"`  // what found it
		Text   string `json:"text"`   // what was found
		Advice string `json:"advice"` // what to do
	}

	// Minute counts the calls of one minute on the nodes that reported, without the console's. A restarted node has forgotten its part.
	Minute struct {
		Start      time.Time `json:"start"`       // when it began
		Requests   int64     `json:"requests"`    // all calls
		Refused    int64     `json:"refused"`     // errors that are the caller's
		Failed     int64     `json:"failed"`      // errors that are the cluster's
		P50Seconds float64   `json:"p50_seconds"` // half of the calls took no longer, estimated from buckets
		P99Seconds float64   `json:"p99_seconds"` // 99 of 100 took no longer
	}
)
