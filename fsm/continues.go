package fsm

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
)

// Outline is what Continues needs of a snapshot. It has hashes in place of the large bodies, so a node can check a
// snapshot without the memory for another state.
type Outline struct{ view *View }

// ReadOutline reads and verifies a snapshot. The records that it has in common with the view take no further memory.
func ReadOutline(r io.Reader, shared *View) (Outline, error) {
	rs := &restorer{state: newState(0), skipMemos: true, abridge: true, Loading: Loading{Shared: []*View{shared}}}
	if err := rs.read(r); err != nil {
		return Outline{}, err
	}
	return Outline{rs.snapshot()}, nil
}

// Continues is like View.Continues.
func (o Outline) Continues(old *View) error { return o.view.Continues(old) }

// abridged returns the entry as an Outline holds it.
func (e *entry) abridged(kind Kind) *entry {
	if e.deleted() || (kind.Clear() && kind != KindStaged) { // The state machine reads these bodies.
		return e
	}

	hash := sha256.Sum256([]byte(e.body()))
	return &entry{revision: e.revision, stamp: e.stamp, data: e.header() + string(hash[:])}
}

// ErrDeletedOrLost is the error of Continues for keys and secrets that are missing from the new state, and whose
// tombstones would have expired.
var ErrDeletedOrLost = errors.New("the new state lacks the newest keys or secrets of the current one")

// Continues returns nil if further commands could have turned the old view into v. Otherwise the error says what v
// lacks. Each record of the old view must be in v, unchanged or at a newer revision. A record may be absent only if
// it can have been deleted and its tombstone dropped, by age or early. A restore within the same Raft log (see Began)
// also counts as a continuation, although the records differ.
//
// Age alone does not excuse a missing key, secret or object. v must also have a record that the old view got later,
// which proves that v's history once had the missing one.
func (v *View) Continues(old *View) error {
	restored := v.Began() == old.Began() && v.t.index >= old.t.index
	if v.t.epoch > old.t.epoch && (restored || !old.t.hasKeys()) {
		return nil
	}
	if v.t.epoch < old.t.epoch || v.t.index < old.t.index {
		return fmt.Errorf("the new state ends at log position %d.%d (epoch.index), but the current state has "+
			"reached %d.%d", v.t.epoch, v.t.index, old.t.epoch, old.t.index)
	}

	sharedUntil, unaccounted := v.lastSharedWrite(old), false
	for kind := range old.t.records {
		needsProof := Kind(kind).Irreplaceable() || Kind(kind) == KindSecret
		var missing ID
		lost := 0
		old.t.records[kind].All(func(id ID, e *entry) bool {
			now, there := v.t.records[kind].Get(id)
			since := old.t.logTime // the earliest time at which the record can have been deleted
			if e.deleted() {
				since = e.stamp
			}
			switch {
			case Kind(kind) == KindAncestor: // These are copies, which are removed without tombstones.
			case there && now.revision > e.revision:
			case there && now.sameWrite(e, Kind(kind)):
			case there && now.revision == e.revision && e.deleted() && now.deleted() &&
				(now.body() == bareBody || now.term() > e.term()):
				// The tombstone of a record that was still alive had a revision above the old floor.
			case !there && v.t.marked[kind] >= e.revision &&
				(e.deleted() || v.t.marked[kind] > old.t.floor(Kind(kind))):
			// The tombstone of a secret's value may be dropped early. A lost value still shows, in its secret's record.
			case !there && Kind(kind) == KindSecretValue && v.t.level >= ValueTombstonesLevel &&
				v.t.floors[kind] >= e.revision:
			case !there && v.t.logTime-since > TombstoneAge:
				unaccounted = unaccounted || (needsProof && !e.deleted() && e.stamp >= sharedUntil)
			default:
				missing = id
				lost++
			}
			return true
		})
		if lost > 0 {
			return fmt.Errorf("the new state lacks records of kind %v (%d missing, "+
				"including %x)", Kind(kind), lost, string(missing))
		}
	}
	if unaccounted {
		return ErrDeletedOrLost
	}
	return nil
}

// lastSharedWrite returns the log time of the latest record that both views have. Their histories agree before it.
func (v *View) lastSharedWrite(old *View) (stamp int64) {
	for kind := range old.t.records {
		old.t.records[kind].All(func(id ID, e *entry) bool {
			if e.stamp <= stamp || e.deleted() {
				return true
			}

			now, there := v.t.records[kind].Get(id)
			if there && now.stamp == e.stamp && now.sameWrite(e, Kind(kind)) {
				stamp = e.stamp
			}
			return true
		})
	}
	return stamp
}

// sameWrite reports whether e, which may be abridged, has the revision and content of old.
func (e *entry) sameWrite(old *entry, kind Kind) bool {
	return e.revision == old.revision && (e.sameContent(old) || e.sameContent(old.abridged(kind)))
}
