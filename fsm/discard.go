package fsm

import (
	"cmp"
	"math"
	"slices"
)

// DiscardID is the id of the KindRestore record that describes the last rekey that discarded the old keyring. It is
// encoded as
//
//	[term, began, dropped, done]
const DiscardID ID = "discard"

// DiscardLevel is the format level from which that record exists, and a tombstone can be re-encrypted.
const DiscardLevel = 6

// MaxDiscardWait is the longest time, in ms, for which backups wait until the old keys are dropped.
const MaxDiscardWait = 3600_000

// Discard is the progress of discarding the keyring terms before Term. It is zero if that was never asked for.
type Discard struct {
	Term    uint32
	Began   int64 // log time of the rekey, in ms; it also identifies the Discard
	Dropped int64 // log time at which the keyring lost the old terms; 0 until then
	Done    bool  // every member has rewritten its files
}

// Discard returns the body of the DiscardID record.
func (v *View) Discard() (d Discard) {
	if e, ok := v.t.records[KindRestore].Get(DiscardID); ok {
		d, _ = decodeDiscard([]byte(e.body())) // It was validated when it was written.
		d.Began = cmp.Or(d.Began, e.stamp)
	}
	return d
}

func decodeDiscard(body []byte) (Discard, error) {
	r := reader{data: body}
	r.tuple(4)
	d := Discard{uint32(r.uint(math.MaxUint32)), int64(r.uint(maxTime)), int64(r.uint(maxTime)), r.bool()}
	return d, r.end()
}

// PutDiscard returns the write that stores d. If Began is 0, it becomes the log time of that write.
func (v *View) PutDiscard(d Discard) Write {
	body := appendUint(appendUint(appendArray(nil, 4), uint64(d.Term)), uint64(d.Began))
	body = appendBool(appendUint(body, uint64(d.Dropped)), d.Done)
	return Write{Kind: KindRestore, ID: DiscardID, Revision: v.NextRevision(KindRestore, DiscardID), Body: body}
}

// Pending reports whether the keyring still has the old terms.
func (d Discard) Pending() bool { return d.Term > 0 && d.Dropped == 0 }

// HoldsBackups reports whether backups must wait at the given time, because they would contain the old keys.
func (d Discard) HoldsBackups(now int64) bool {
	return d.Pending() && max(now-d.Began, d.Began-now) < MaxDiscardWait
}

// Urgent reports whether the leader should work on d without its usual pauses. That lasts a minute beyond the drop, in
// which the nodes that are up report that they are done.
func (d Discard) Urgent(now int64) bool {
	return d.HoldsBackups(now) || d.Dropped != 0 && !d.Done && max(now-d.Dropped, d.Dropped-now) < 60_000
}

// Overdue reports whether backups may have resumed before the old keys were dropped.
func (d Discard) Overdue(now int64) bool {
	if d.Pending() {
		return !d.HoldsBackups(now)
	}
	// The margin covers a node whose clock is ahead, or that learned of the drop late.
	return max(d.Dropped-d.Began, d.Began-d.Dropped) >= MaxDiscardWait-TimeAhead
}

// reencrypted returns the tombstone that w only gives a body under a later keyring term, or nil. Such a write keeps the
// revision, stamp and owner, because a merge compares those and the deletion has not changed.
func (s *state) reencrypted(w *Write) *entry {
	if !w.Delete || s.level < DiscardLevel {
		return nil
	}
	old, ok := s.records[w.Kind].Get(w.ID)
	if !ok || !old.deleted() || old.revision != w.Revision || old.term() >= w.Term {
		return nil
	}
	body := w.Body
	if old.body() == bareBody { // It may have lost its body since the write was made.
		body = []byte(bareBody)
	}
	return newEntry(old.revision, w.Term, true, old.stamp, body, old.record().Scopes)
}

// LastUnusedSealConfig returns the index of the last entry that carried a seal configuration without installing it, as
// far as this process has seen. The entry may hold old keys, although it follows the one that dropped them.
func (f *FSM) LastUnusedSealConfig() uint64 { return f.unusedSealConfig.Load() }

func (t *Txn) writesSealConfig() bool {
	return slices.ContainsFunc(t.Writes, func(w Write) bool { return w.Kind == KindSealConfig })
}
