package check

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Rule is a promise that a run can break.
type Rule string

// The rules, the gravest first.
const (
	Durable      Rule = "durable"      // no acknowledged write is lost
	Decrypts     Rule = "decrypts"     // every ciphertext decrypts while its key lives
	Kept         Rule = "kept"         // no slip and no wrong clock destroys a key
	Linearizable Rule = "linearizable" // reads and changes have one order, which agrees with time
	Revocation   Rule = "revocation"   // nothing revoked is used past the bound, or after wait=all
	Audited      Rule = "audited"      // each answered call has its record, or is counted in one
	Agreement    Rule = "agreement"    // nodes at the same index have the same digest
	Level        Rule = "level"        // no level is taken before every member knows it
	Recovers     Rule = "recovers"     // once faults end, the cluster comes back by itself or by its own advice, and no node panics
)

// Violation is the first evidence that a rule was broken.
type Violation struct {
	Rule     Rule
	Evidence string
}

func (v Violation) String() string { return fmt.Sprintf("%s: %s", v.Rule, v.Evidence) }

// Check returns the rules that the history breaks.
func (h *History) Check() []Violation {
	lost, disordered := h.order()
	return slices.DeleteFunc([]Violation{
		{Durable, lost},
		{Decrypts, h.undecrypted()},
		{Kept, h.destroyed()},
		{Linearizable, cmp.Or(disordered, h.Misreport)},
		{Revocation, h.usedTooLate()},
		{Audited, h.unrecorded()},
		{Agreement, h.disagreement()},
		{Level, h.earlyLevel()},
		{Recovers, cmp.Or(h.Stuck, h.Internal)},
	}, func(v Violation) bool { return v.Evidence == "" })
}

func (h *History) undecrypted() string {
	for _, d := range h.Decryptions {
		if d.Wrong != "" && (d.Lasting || !h.rolledBack(d.Made, d.At)) {
			return fmt.Sprintf("at %.4f %s answers for a ciphertext of %.4f: %s", d.At.Seconds(), d.Node, d.Made.Seconds(), d.Wrong)
		}
	}
	return ""
}

// rolledBack reports whether, by now, a restore has undone what happened then.
func (h *History) rolledBack(then, now time.Duration) bool {
	saved := map[string]time.Duration{}
	for _, o := range h.Ops { // one operator does both, so they are in order
		switch {
		case o.Verb == Backup && o.Outcome == Done:
			saved[o.Value] = o.Begin
		case o.Verb == Restore && saved[o.Value] <= then && then <= o.End && o.Begin <= now:
			return true
		}
	}
	return false
}

func (h *History) unrecorded() string {
	counted := map[string]int{}
	for _, a := range h.Answers {
		switch t := h.Trails[a.Node]; {
		case t.Recorded[a.RequestID], a.Begin < t.Unsynced, a.Stranger && h.justBeforeACrash(a):
		case a.Stranger && counted[a.Node] < t.Counted:
			counted[a.Node]++
		default:
			return fmt.Sprintf("%s answered request %s of %.4f, and has no record of it", a.Node, a.RequestID, a.Begin.Seconds())
		}
	}
	return ""
}

// counting is how long a node may take to hand a count to its trail: a second, and as much again for a late timer.
const counting = 2 * time.Second

// justBeforeACrash reports whether the node may have ended before it wrote the count of an answer. A trail is written in order, so a much
// later record from before the crash shows that it did not.
func (h *History) justBeforeACrash(a Answer) bool {
	t := h.Trails[a.Node]
	next, _ := slices.BinarySearch(t.Crashes, a.Begin)
	return next < len(t.Crashes) && !slices.ContainsFunc(h.Answers, func(later Answer) bool {
		return later.Node == a.Node && a.End+counting < later.Begin && later.End < t.Crashes[next] && t.Recorded[later.RequestID]
	})
}

func (h *History) disagreement() string {
	for i, s := range h.States {
		for _, other := range h.States[:i] {
			if s.Epoch == other.Epoch && s.Index == other.Index && s.Digest != other.Digest {
				return fmt.Sprintf("at index %d %s has the digest %x, and %s has %x", s.Index, s.Node, s.Digest[:6], other.Node, other.Digest[:6])
			}
		}
	}
	if len(h.Disagreed) > 0 {
		return h.Disagreed[0]
	}
	return ""
}

func (h *History) earlyLevel() string {
	if h.LevelTaken != 0 && h.LevelTaken < h.Upgraded {
		return fmt.Sprintf("the level was taken by %.4f, before the last member was upgraded", h.LevelTaken.Seconds())
	}
	return ""
}
