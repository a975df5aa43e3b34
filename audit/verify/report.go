package verify

import (
	"fmt"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// Report is the result of verifying a set of files.
type Report struct {
	Complete bool      `json:"complete"` // every chain is complete, and none is absent
	Nodes    []Node    `json:"nodes"`    // sorted by name, then by age
	Absent   []Absence `json:"absent"`   // the checkpoint's anchors of chains that have no file
	Remarks  []string  `json:"remarks"`
}

// Absence is an anchor whose chain is in none of the files.
type Absence struct {
	chain.Anchor
	// Excused reports whether the checkpoint or a signed record shows that the node was removed or replaced.
	Excused bool `json:"excused"`
}

// Node is the result for one chain. A node has several if it was replaced without its audit files.
type Node struct {
	Name      string    `json:"node"`  // "" for lines that name no node
	Label     string    `json:"chain"` // Name, with "#2" and so on for a later chain
	Files     int       `json:"files"`
	Records   uint64    `json:"records"`   // number of chained records
	Unchained uint64    `json:"unchained"` // number of records without a link, each of which is a fault
	Heads     uint64    `json:"heads"`
	FirstSeq  uint64    `json:"first_seq"`
	LastSeq   uint64    `json:"last_seq"`
	FirstTime time.Time `json:"first_time"`
	LastTime  time.Time `json:"last_time"`
	// SignedSeq is the last record that a verified head covers, or 0 if there is none. SignedTime is when that head was
	// signed.
	SignedSeq  uint64    `json:"signed_seq"`
	SignedTime time.Time `json:"signed_time"`
	// Anchored reports whether a record named by the checkpoint is present.
	Anchored bool `json:"anchored"`
	// Complete reports whether the chain is anchored, and every record up to SignedSeq is present and verified.
	Complete bool `json:"complete"`

	Missing     []Range `json:"missing"`      // absent records that are not a fault
	Unverified  []Range `json:"unverified"`   // present records that no signature covers
	Dropped     uint64  `json:"dropped"`      // records that the node could not write at all
	PowerLosses uint64  `json:"power_losses"` // crashes of the machine that may have lost unsynced records
	// SinkHints lists the values of Options.Sink with which the chain would have no fault.
	SinkHints []string `json:"sink_hints,omitempty"`

	Fault   *Finding  `json:"fault"` // the first of Faults; nil if there is none
	Faults  []Finding `json:"faults"`
	Remarks []Finding `json:"remarks"`
	// These count what the lists had no room for.
	MoreFaults  uint64 `json:"more_faults"`
	MoreRanges  uint64 `json:"more_ranges"`
	MoreRemarks uint64 `json:"more_remarks"`
}

// IsVerified reports whether a signature or the checkpoint vouches for any record.
func (n *Node) IsVerified() bool { return n.Heads > 0 || n.Anchored }

// Range is a range of records, both ends included.
type Range struct {
	From   uint64 `json:"from_seq"`
	To     uint64 `json:"to_seq"`
	Reason string `json:"reason"`
	// After and Before are the times of the records around a missing range.
	After  time.Time `json:"after,omitzero"`
	Before time.Time `json:"before,omitzero"`
}

// The reasons why records are missing.
const (
	SinkFailed    = "sink_failed"
	Unconfirmed   = "unconfirmed"
	AbsentAtStart = "absent_at_start"
	Retention     = "retention"
	NotGiven      = "not_given"
	Unexplained   = "unexplained"
)

// The reasons why records are unverified.
const (
	Unsigned  = "unsigned"
	BeforeGap = "before_gap"
	Abandoned = "abandoned"
	Late      = "late"
)

var reasons = map[string]string{
	SinkFailed:    "the sink was unavailable",
	Unconfirmed:   "lost in transit, or while the sink was unavailable",
	AbsentAtStart: "not in this file when the node started, after an outage, a power loss or a removal",
	Retention:     "removed by retention or after archiving",
	NotGiven:      "before the first file (--partial)",
	Unexplained:   "no notice explains the gap (an interrupted write, a removal or a wrong --sink)",
	Unsigned:      "after the last verified signature",
	BeforeGap:     "between a signature and a gap",
	Abandoned:     "the node lost them in a crash, and reused their numbers",
	Late:          "delivered late, over an earlier connection",
}

// String returns the range and its reason on one line.
func (r Range) String() string {
	s := records(r.From, r.To)
	switch {
	case !r.After.IsZero():
		s += fmt.Sprintf(" (%s to %s)", stamp(r.After), stamp(r.Before))
	case !r.Before.IsZero():
		s += fmt.Sprintf(" (until %s)", stamp(r.Before))
	}
	return s + ": " + reasons[r.Reason]
}

// Finding is a fault or a remark about a record. For missing records, it names the first missing record and the line
// where that record should be.
type Finding struct {
	File    string `json:"file"`
	Line    int    `json:"line"`     // starts at 1; 0 if the finding has no line
	Seq     uint64 `json:"seq"`      // 0 if unknown
	EventID string `json:"event_id"` // "" if unreadable
	Text    string `json:"text"`
	order   uint64
}

// String returns the finding on one line.
func (f Finding) String() string {
	s := f.File
	if f.Line > 0 {
		s += fmt.Sprintf(":%d", f.Line)
	}
	if f.EventID != "" {
		s += fmt.Sprintf(": record %d (%s)", f.Seq, f.EventID)
	}
	return s + ": " + f.Text
}

// Faults returns the listed faults of all chains.
func (r *Report) Faults() (all []Finding) {
	for _, n := range r.Nodes {
		all = append(all, n.Faults...)
	}
	return all
}

func (n *node) fail(at place, seq uint64, id, format string, args ...any) {
	f := Finding{at.file, at.number, seq, id, fmt.Sprintf(format, args...), at.order}
	// Gaps are judged last, but belong in the order of the files.
	list := append(n.Faults, f)
	for i := len(list) - 1; i > 0 && list[i-1].order > f.order; i-- {
		list[i-1], list[i] = list[i], list[i-1]
	}
	n.Faults = list[:min(len(list), maxFindings)]
	n.MoreFaults += uint64(len(list) - len(n.Faults))
}

// reported reports whether a problem may go unlisted as the consequence of an earlier fault. The files control what
// looks like a consequence, so the first fault is never omitted.
func (n *node) reported(consequence bool) bool { return consequence && len(n.Faults) > 0 }

func (n *node) failAt(r *record, format string, args ...any) {
	n.fail(r.place, r.seq(), r.id, format, args...)
}

func (n *node) remark(at place, seq uint64, format string, args ...any) {
	if len(n.Remarks) == maxFindings {
		n.MoreRemarks++
		return
	}
	n.Remarks = append(n.Remarks, Finding{File: at.file, Line: at.number, Seq: seq, Text: fmt.Sprintf(format, args...)})
}

// list adds a range to n.Missing or n.Unverified, unless it is empty.
func (n *node) list(to *[]Range, r Range) {
	switch {
	case r.From > r.To:
	case len(*to) == maxRanges:
		n.MoreRanges++
	default:
		*to = append(*to, r)
	}
}

func records(from, to uint64) string {
	if from == to {
		return fmt.Sprintf("record %d", from)
	}
	return fmt.Sprintf("records %d to %d", from, to)
}

func missing(from, to uint64) string {
	if from == to {
		return records(from, to) + " is missing"
	}
	return records(from, to) + " are missing"
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }
