// Package status assesses a cluster from its nodes' health responses and metrics. The command line fetches this data
// from each node's API. A Watch collects the same data inside the cluster, for the GetClusterStatus operation. Both use
// this package's checks, so they give the same warnings and the same advice.
//
// The most important invariant is that a node that does not respond is always shown as not responding, never as
// healthy.
package status

import (
	"fmt"
	"math"

	dto "github.com/prometheus/client_model/go"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// Report is the result of assessing a cluster, as the status command shows it.
type Report struct {
	Serves  bool           `json:"serves"` // whether some node can serve cryptographic operations
	Writes  bool           `json:"writes"` // whether some node accepts changes
	Leader  string         `json:"leader"` // "" when none is known
	Nodes   []*Reported    `json:"nodes"`
	Members int            `json:"members,omitempty"`       // number of members, from the metrics
	Keys    map[string]int `json:"keys_by_state,omitempty"` // from the metrics of an unsealed node
	// OldKeys is the number of records that still have to be re-encrypted after a rekey.
	OldKeys  int       `json:"old_key_records,omitempty"`
	Findings []Finding `json:"warnings"` // JSON has their texts.
	// Unchecked describes each check that could not be run, and why.
	Unchecked []string `json:"unchecked,omitempty"`

	// Level is the cluster's level as the leader reports it, or else as any other node does. It may be nil.
	Level *kms.LevelAnswer `json:"level,omitempty"`

	Backup *ceremony.BackupAnswer `json:"backup,omitempty"` // the newest scheduled backup; nil if no node makes any

	Approvals *ceremony.ApprovalStatus `json:"approvals,omitempty"` // from the metrics; nil while approvals are off

	// Sites is nil without sites, or if they could not be listed. Set it before calling Judge.
	Sites *kms.SitesAnswer `json:"sites,omitempty"`

	// Profile is the name of the profile in use, for advice. It may be empty.
	Profile string `json:"-"`
	// LacksBackups reports whether a directory is missing or empty on the operator's machine. It may be nil.
	LacksBackups func(dir string) bool `json:"-"`

	topics  map[string]string // of some entries of Unchecked
	unasked bool              // whether JudgeUnasked found a member that was not queried
}

// Node holds the status that a node reports to unauthenticated callers.
type Node struct {
	Addr       string             `json:"addr"`
	Error      string             `json:"error,omitempty"`
	Health     *wire.HealthAnswer `json:"health,omitempty"`
	SealStatus *wire.SealStatus   `json:"seal_status,omitempty"`
	// LeftBehind says that the health of another node supersedes this one's.
	LeftBehind bool `json:"left_behind,omitzero"`
	// Proxied says that the failed request went through a proxy.
	Proxied bool `json:"-"`
}

// State describes the node's state in a word or two.
func (n *Node) State() string {
	switch h := n.Health; {
	case h == nil:
		return "no answer"
	case !h.Initialized:
		return "not initialized"
	case IsQuarantined(h):
		return h.Reason
	case n.LeftBehind:
		return "left behind"
	case h.Sealed && n.SealStatus.Threshold == 0: // The node learns the threshold from a leader.
		return "sealed"
	case h.Sealed:
		return fmt.Sprintf("sealed (%d/%d)", n.SealStatus.Progress, n.SealStatus.Threshold)
	case isCutOff(h):
		return "cut off"
	}
	return "unsealed"
}

// Reported holds a node's public status together with its metrics.
type Reported struct {
	Node
	Metrics *MetricsSummary `json:"metrics,omitempty"` // nil if the caller may not read the metrics

	Sample      *Sample `json:"-"`
	SampleError string  `json:"-"` // why Sample is nil
	// Collected is the node's entry in the cluster status, if that stands in for Sample.
	Collected *kms.NodeStatus `json:"-"`
}

// MetricsSummary holds the parts of a node's metrics that the status command shows.
type MetricsSummary struct {
	LeaseSeconds float64 `json:"lease_seconds"`
	AuditQueue   float64 `json:"audit_queue_records"`
	AuditBlocked bool    `json:"audit_blocked"`
	SinksWell    int     `json:"audit_sinks_healthy"`
	Sinks        int     `json:"audit_sinks"`

	// DisksLeft maps each directory to the seconds until its disk is full. It omits disks that are not filling up.
	DisksLeft       map[string]float64 `json:"disk_remaining_seconds,omitempty"`
	hasDiskEstimate bool               // whether the node has estimated how fast any of its disks fills
}

// Summarize extracts a MetricsSummary from a sample. It returns nil for a nil sample.
func Summarize(s *Sample) *MetricsSummary {
	if s == nil {
		return nil
	}
	t := &MetricsSummary{AuditQueue: s.Sum("lockstep_audit_queue_records"),
		AuditBlocked: s.Sum("lockstep_audit_blocked") == 1}
	t.LeaseSeconds, _ = s.Value("lockstep_lease_remaining_seconds")
	s.Each("lockstep_audit_sink_healthy", func(m *dto.Metric) {
		t.Sinks++
		if Number(m) == 1 {
			t.SinksWell++
		}
	})
	s.Each("lockstep_disk_remaining_seconds", func(m *dto.Metric) {
		left := Number(m)
		t.hasDiskEstimate = t.hasDiskEstimate || !math.IsNaN(left)
		if left < math.MaxFloat64 {
			if t.DisksLeft == nil {
				t.DisksLeft = map[string]float64{}
			}
			t.DisksLeft[Label(m, "directory")] = left
		}
	})
	return t
}

// DaysLeft describes how long it will take until the first of the node's disks is full.
func (t *MetricsSummary) DaysLeft() string {
	if !t.hasDiskEstimate {
		return "-"
	}
	least := math.Inf(1)
	for _, left := range t.DisksLeft {
		least = min(least, left/day.Seconds())
	}
	switch {
	case least > 365:
		return "over a year"
	case least < 10:
		return fmt.Sprintf("%.1f days", least)
	}
	return fmt.Sprintf("%.0f days", least)
}

// Audit describes the state of the audit trail in a few words.
func (t *MetricsSummary) Audit() string {
	switch {
	case t.AuditBlocked:
		return "blocked"
	case t.SinksWell < t.Sinks:
		return fmt.Sprintf("%d of %s", t.SinksWell, text.Count(t.Sinks, "sink"))
	}
	return "ok"
}
