// Package rafttest watches Raft inside the nodes of a test cluster. It checks Raft's invariants at every message, write
// and apply, and it can hold, drop or reset single messages.
//
// A test makes one [Monitor] for its cluster, and gives each run of a node a new [Probe]. The monitor needs to be told
// little else: it notices by itself that a directory was put back, recovered or taken over in a failover. It
// therefore cannot tell an old copy from a disk that lost a synced write, and reports neither as a falling term.
package rafttest

import (
	"fmt"
	"slices"
	"sync"
	"testing"
)

// Invariant is a property of Raft that holds at every moment.
type Invariant string

// The invariants.
const (
	OneLeader      Invariant = "one-leader"      // a term has at most one leader
	OneVote        Invariant = "one-vote"        // a node votes once in a term, and has stored exactly what it cast
	TermsGrow      Invariant = "terms-grow"      // a node never stores a term below its last
	LogsMatch      Invariant = "logs-match"      // logs that share an entry are equal up to that entry
	LeaderComplete Invariant = "leader-complete" // a leader has every entry that an earlier term has committed
	CommitsAgree   Invariant = "commits-agree"   // all nodes commit and apply the same entries, in order
	FreshReads     Invariant = "fresh-reads"     // a read or lease shows all that any node had applied when it began
)

// Violation is the first evidence that an invariant was broken.
type Violation struct {
	Invariant Invariant
	Evidence  string
}

// Monitor watches one cluster. It is safe for concurrent use.
type Monitor struct {
	tracef func(format string, args ...any)

	mu         sync.Mutex // guards all fields below, and those of the probes; never held while waiting
	faults     Faults
	running    map[string]*Probe   // by name: the node's latest run
	disks      map[string]*disk    // by node id
	byTerm     map[uint64]*history // the history in which a term was last seen
	imported   *history            // the history of directories that were written before the monitor began
	violations []Violation
	ended      bool // End was called
	counts     map[string]int
}

// history holds the facts of one Raft cluster. A new cluster, a recovery and a failover each begin another history,
// which need not continue what an earlier one has committed.
type history struct {
	leaders    map[uint64]*Probe // by term
	entries    map[position]entry
	commits    map[uint64]commit // by index
	lastCommit uint64            // the highest index in commits
	applied    uint64            // the highest index of a command that any node has applied
}

func newHistory() *history {
	return &history{leaders: map[uint64]*Probe{}, entries: map[position]entry{}, commits: map[uint64]commit{}}
}

type position struct{ index, term uint64 }

type entry struct {
	sum          uint32 // of the type and the data
	previousTerm uint64 // of the entry before it; 0 if unknown
}

type commit struct {
	term uint64 // the entry's term
	by   uint64 // the lowest term in which a node knew the entry to be committed
}

// disk holds what is known of a node id across its runs.
type disk struct {
	histories map[uint64]*history // by each term that the node has stored
	votes     map[uint64]string   // by term: the candidate; without the votes that were lost with a disk
	cast      map[vote]bool       // every vote that the node has ever cast
}

type vote struct {
	term      uint64
	candidate string
}

// NewMonitor returns a monitor that describes faults, roles and writes to tracef, which may be nil.
func NewMonitor(tracef func(format string, args ...any)) *Monitor {
	if tracef == nil {
		tracef = func(string, ...any) {}
	}
	return &Monitor{tracef: tracef, running: map[string]*Probe{}, disks: map[string]*disk{},
		byTerm: map[uint64]*history{}, imported: newHistory(), counts: map[string]int{}}
}

// Watch returns a monitor whose violations fail the test at its end. Call it before the nodes are started.
func Watch(tb testing.TB) *Monitor {
	m := NewMonitor(nil)
	tb.Cleanup(func() {
		for _, v := range m.TakeViolations() {
			tb.Errorf("Raft's invariant %s is broken: %s", v.Invariant, v.Evidence)
		}
	})
	return m
}

// Fork begins another history for a stopped sole voter whose directory was put back. It will elect itself without
// entries that it has committed, which Raft cannot prevent.
func (m *Monitor) Fork(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	histories, fork := m.running[name].disk.histories, newHistory()
	for term := range histories {
		histories[term] = fork
	}
}

// End makes the monitor ignore all later violations. It still causes the faults of messages.
func (m *Monitor) End() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ended = true
}

// TakeViolations returns the violations in the order in which they occurred, and forgets them.
func (m *Monitor) TakeViolations() []Violation {
	m.mu.Lock()
	defer m.mu.Unlock()
	found := m.violations
	m.violations = nil
	return found
}

// Count returns how often each kind of event has occurred, so that a run can show what it has exercised.
func (m *Monitor) Count(add func(event string, n int)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for event, n := range m.counts {
		add(event, n)
	}
}

// violated records a violation. The caller holds mu.
func (m *Monitor) violated(which Invariant, format string, args ...any) {
	if !m.ended && !slices.ContainsFunc(m.violations, func(v Violation) bool { return v.Invariant == which }) {
		v := Violation{which, fmt.Sprintf(format, args...)}
		m.violations = append(m.violations, v)
		m.tracef("raft: VIOLATION of %s: %s", v.Invariant, v.Evidence)
	}
}
