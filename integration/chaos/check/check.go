package check

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Rule is a guarantee that a run can violate.
type Rule string

// The rules, from most to least severe.
const (
	Durable      Rule = "durable"      // no acknowledged write is lost
	Decrypts     Rule = "decrypts"     // every ciphertext decrypts, and every signature verifies, while its key exists
	Kept         Rule = "kept"         // no operator mistake or wrong clock destroys a key or a secret
	Approved     Rule = "approved"     // with approvals on, nothing is destroyed without one
	SingleUse    Rule = "single-use"   // an approval works at most once
	Found        Rule = "found"        // no KMIP object that exists is reported as missing
	Linearizable Rule = "linearizable" // reads and changes have a single order that agrees with real time
	Revocation   Rule = "revocation"   // a revocation takes effect within the bound, or at once with wait=all
	Rejoined     Rule = "rejoined"     // after a rejoin, every revocation of either side holds or was named
	Merged       Rule = "merged"       // after a rejoin, every change is present or open, and no open item is false
	Reminded     Rule = "reminded"     // doctor is not clean while an acknowledged change is missing
	Numbered     Rule = "numbered"     // no version number of an existing key or secret names two values
	Takeover     Rule = "takeover"     // no site takes over beside a leader, by a drill, or without the shares
	Serves       Rule = "serves"       // a site serves for as long as was promised, and no longer
	// every call that got a response has an audit record, or is counted in a summary record
	Audited   Rule = "audited"
	Recorded  Rule = "recorded"  // a search of the audit logs finds every applied change
	Verified  Rule = "verified"  // the audit verifier is right about every sink
	Agreement Rule = "agreement" // nodes at the same index have the same digest
	Level     Rule = "level"     // the format level is not raised before every member supports it
	// Once the faults end, the cluster recovers by itself or by following its own advice, and no node panics.
	Recovers Rule = "recovers"
)

// Violation is the first evidence that a rule was broken.
type Violation struct {
	Rule     Rule
	Evidence string
}

func (v Violation) String() string { return fmt.Sprintf("%s: %s", v.Rule, v.Evidence) }

// Check returns the rules that the history breaks.
func (h *History) Check() []Violation {
	lost, disordered := h.checkOrder()
	return slices.DeleteFunc([]Violation{
		{Durable, lost},
		{Decrypts, h.findFailedDecryption()},
		{Kept, cmp.Or(h.findDestroyedKey(), h.findRetiredInUse(), h.findLostValue(), h.findLostObject())},
		{Approved, h.findUnapprovedLoss()},
		{SingleUse, h.findReusedApproval()},
		{Found, h.findFalseMiss()},
		{Linearizable, cmp.Or(disordered, h.Misreport, h.findRevivedValue(), h.findConfusedObjects())},
		{Revocation, cmp.Or(h.findUseAfterRevocation(), h.findUseBeyondLimit())},
		{Rejoined, cmp.Or(h.findSilentRevival(), h.findRevivedVersion())},
		{Merged, cmp.Or(h.findDroppedChange(), h.findDroppedRetirement())},
		{Reminded, h.NoReminder},
		{Numbered, h.findReusedNumber()},
		{Takeover, h.WrongTakeover},
		{Serves, h.findNeglectedDuty()},
		{Audited, h.findUnauditedCall()},
		{Recorded, h.UnrecordedChange},
		{Verified, h.WrongVerdict},
		{Agreement, h.findDigestMismatch()},
		{Level, h.findEarlyLevel()},
		{Recovers, cmp.Or(h.StuckReason, h.InternalError)},
	}, func(v Violation) bool { return v.Evidence == "" })
}

func (h *History) findFailedDecryption() string {
	for _, d := range h.Decryptions {
		if d.WrongResult != "" && (d.KeyPredatesBackups || !h.rolledBack(d.EncryptedAt, d.At) && !h.inOtherHistory(d)) {
			return fmt.Sprintf("at %.4f %s answers for a ciphertext of %.4f: %s", d.At.Seconds(), d.Node,
				d.EncryptedAt.Seconds(), d.WrongResult)
		}
	}
	return ""
}

// rolledBack reports whether a restore may have undone an event. The first argument is the time of the event. The
// second is a cutoff: restores that began later are ignored.
func (h *History) rolledBack(then, now time.Duration) bool {
	saved := map[string]time.Duration{}
	for _, o := range h.Ops { // A single operator makes all backups and restores, so they are in order.
		switch {
		case o.Verb == Backup && o.Outcome == Done:
			saved[o.Value] = o.Begin
		case o.Verb == Restore && saved[o.Value] <= then && then <= o.End && o.Begin <= now:
			return true
		}
	}
	return false
}

func (h *History) findUnauditedCall() string {
	counted := map[string]int{}
	for _, a := range h.Answers {
		switch t := h.Trails[a.Node]; {
		case a.Succeeded && a.RequestID != "" && slices.Contains(t.LostIntents, a.RequestID):
			return fmt.Sprintf("%s acknowledged the change %s of %.4f, and a power cut removed its intent", a.Node,
				a.RequestID, a.Begin.Seconds())
		case t.Recorded[a.RequestID], a.Begin < t.MayBeLostBefore, a.MaybeUnauthenticated && h.justBeforeACrash(a):
		case a.OutcomeUnknown && t.Intended[a.RequestID]:
		case a.MaybeUnauthenticated && counted[a.Node] < t.UnauthenticatedCount:
			counted[a.Node]++
		default:
			return fmt.Sprintf("%s answered request %s of %.4f, and has no record of it", a.Node, a.RequestID, a.Begin.Seconds())
		}
	}
	return ""
}

// maxCountDelay is how long a node may take to write the summary audit record that counts an unauthenticated call: one
// second, plus another second for a late timer.
const maxCountDelay = 2 * time.Second

// justBeforeACrash reports whether the node may have crashed before it wrote the summary audit record that counts the
// given call. The record of a later call can rule that out, because a trail is written in order. That later call must
// lie before the crash, and more than maxCountDelay after the given call.
func (h *History) justBeforeACrash(a Answer) bool {
	t := h.Trails[a.Node]
	next, _ := slices.BinarySearch(t.Crashes, a.Begin)
	return next < len(t.Crashes) && !slices.ContainsFunc(h.Answers, func(later Answer) bool {
		return later.Node == a.Node && a.End+maxCountDelay < later.Begin && later.End < t.Crashes[next] &&
			t.Recorded[later.RequestID]
	})
}

func (h *History) findDigestMismatch() string {
	for i, s := range h.States {
		for _, other := range h.States[:i] {
			if s.Epoch == other.Epoch && s.Index == other.Index && s.Digest != other.Digest {
				return fmt.Sprintf("at index %d %s has the digest %x, and %s has %x", s.Index, s.Node, s.Digest[:6], other.Node, other.Digest[:6])
			}
		}
	}
	if len(h.DivergenceWarnings) > 0 {
		return h.DivergenceWarnings[0]
	}
	return ""
}

func (h *History) findEarlyLevel() string {
	if h.LevelTakenAt != 0 && h.LevelTakenAt < h.UpgradedAt {
		return fmt.Sprintf("the level was taken by %.4f, before the last member was upgraded", h.LevelTakenAt.Seconds())
	}
	return ""
}
