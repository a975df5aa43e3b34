package fsm

import "slices"

// FenceID is the id of the KindRestore record that is written to prepare for a restore. While the record exists, no key
// material or secret value can be written. A backup taken during that time therefore contains all the key material and
// secret values that the restore will discard. Other changes, most importantly revocations, are still allowed.
const FenceID ID = "fence"

// Fences reports whether the state refuses the transaction because a restore is about to replace it.
func (v *View) Fences(t *Txn) bool { return v.t.blocksForRestore(t) }

func (t *tables) blocksForRestore(txn *Txn) bool {
	if e, ok := t.records[KindRestore].Get(FenceID); !ok || e.deleted() {
		return false
	}
	return slices.ContainsFunc(txn.Writes, func(w Write) bool {
		return !w.Delete && w.Kind.Irreplaceable()
	})
}

// DeletionsKnownSince returns a log time, in ms, such that every record of the kind that was deleted since then still
// has its tombstone. The exceptions are what DroppedEarly reports, and KindSecretValue; see maxValueTombstones.
func (v *View) DeletionsKnownSince(kind Kind) int64 {
	since := v.t.logTime - TombstoneAge
	// Find out whether a tombstone of this kind has ended by age since the last restore or recovery. That event gave
	// all encrypted kinds the same floor. After it, a floor rises only when a tombstone ends so. Accounts are never
	// deleted, so their floor still has the initial value and serves for comparison.
	if v.t.floors[kind] > v.t.floors[KindAccount] {
		return since
	}
	return min(since, EpochTime(v.t.epoch)*1000)
}
