// Package status judges a cluster by what its nodes say of themselves: their health and their metrics. The command line collects that
// from outside, and a Watch from inside, for the operation GetClusterStatus. So both warn of the same things with the same advice.
//
// The invariant that matters most: a node that does not answer is shown as one that does not answer, never as one that is well.
package status

import (
	"fmt"
	"math"

	dto "github.com/prometheus/client_model/go"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// Report is what status shows.
type Report struct {
	Serves   bool           `json:"serves"` // some node can serve cryptography
	Writes   bool           `json:"writes"` // some node can take changes
	Leader   string         `json:"leader"` // "" when none is known
	Nodes    []*Reported    `json:"nodes"`
	Members  int            `json:"members,omitempty"`         // as the metrics say
	Keys     map[string]int `json:"keys_by_state,omitempty"`   // as the metrics of an unsealed node say
	OldKeys  int            `json:"old_key_records,omitempty"` // records that are still to be sealed anew after a rekey
	Warnings []string       `json:"warnings"`
	Findings []kms.Finding  `json:"-"` // the same, with what to do

	Level *kms.LevelAnswer `json:"level,omitempty"` // as the leader says, or who answers; nil: all of them run release 1

	Backup *ceremony.BackupAnswer `json:"backup,omitempty"` // the newest one by schedule; nil: no node makes any
}

// Node is what an address says of its node without asking who wants to know.
type Node struct {
	Addr       string             `json:"addr"`
	Error      string             `json:"error,omitempty"`
	Health     *wire.HealthAnswer `json:"health,omitempty"`
	SealStatus *wire.SealStatus   `json:"seal_status,omitempty"`
}

// State is what to say of a node in a word or two.
func (n *Node) State() string {
	switch h := n.Health; {
	case h == nil:
		return "no answer"
	case !h.Initialized:
		return "not initialized"
	case h.Sealed:
		return fmt.Sprintf("sealed (%d/%d)", n.SealStatus.Progress, n.SealStatus.Threshold)
	}
	return "unsealed"
}

// Reported is one node: what it says to everybody and what its metrics say.
type Reported struct {
	Node
	Metrics *Told `json:"metrics,omitempty"` // nil: they are not shown to us

	Sample *Sample `json:"-"`
}

// Told is what status shows of a node's metrics.
type Told struct {
	LeaseSeconds float64 `json:"lease_seconds"`
	AuditQueue   float64 `json:"audit_queue_records"`
	AuditBlocked bool    `json:"audit_blocked"`
	SinksWell    int     `json:"audit_sinks_healthy"`
	Sinks        int     `json:"audit_sinks"`

	DisksLeft map[string]float64 `json:"disk_remaining_seconds,omitempty"` // by directory; without those that do not fill
	disks     bool               // the node knows how long they last
}

// Tell picks that from a sample.
func Tell(s *Sample) *Told {
	if s == nil {
		return nil
	}
	t := &Told{AuditQueue: s.Sum("lockstep_audit_queue_records"), AuditBlocked: s.Sum("lockstep_audit_blocked") == 1}
	t.LeaseSeconds, _ = s.Value("lockstep_lease_remaining_seconds")
	s.Each("lockstep_audit_sink_healthy", func(m *dto.Metric) {
		t.Sinks++
		if Number(m) == 1 {
			t.SinksWell++
		}
	})
	s.Each("lockstep_disk_remaining_seconds", func(m *dto.Metric) {
		left := Number(m)
		t.disks = t.disks || !math.IsNaN(left)
		if left < math.MaxFloat64 {
			if t.DisksLeft == nil {
				t.DisksLeft = map[string]float64{}
			}
			t.DisksLeft[Label(m, "directory")] = left
		}
	})
	return t
}

// DaysLeft says how long the disk lasts that is full first.
func (t *Told) DaysLeft() string {
	if !t.disks {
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

// Audit says in a word how the audit trail is.
func (t *Told) Audit() string {
	switch {
	case t.AuditBlocked:
		return "blocked"
	case t.SinksWell < t.Sinks:
		return fmt.Sprintf("%d of %d sinks", t.SinksWell, t.Sinks)
	}
	return "ok"
}
