package fsm

import "slices"

// FenceID is the id of the record of kind restore that fences the state before a restore. While it is live, no key
// material and no secret value is written. So a backup that is made behind the fence lacks none that the switch undoes.
// Other changes go on, revocations above all.
const FenceID ID = "fence"

// Fences reports whether the state refuses the transaction because a restore is about to replace it.
func (v *View) Fences(t *Txn) bool { return v.t.fences(t) }

func (t *tables) fences(txn *Txn) bool {
	if e, ok := t.records[KindRestore].Get(FenceID); !ok || e.deleted() {
		return false
	}
	return slices.ContainsFunc(txn.Writes, func(w Write) bool {
		return !w.Delete && (w.Kind == KindMaterial || w.Kind == KindSecretValue)
	})
}

// DeletionsKnownSince returns the log time, in ms, since which every deleted record of a kind still has its tombstone.
func (v *View) DeletionsKnownSince(kind Kind) int64 {
	since := v.t.logTime - TombstoneAge
	// An epoch begins with equal floors, and no account is ever deleted. So a floor above that of accounts means that a
	// record was deleted in this epoch and its tombstone was dropped.
	if v.Floor(kind) > v.Floor(KindAccount) {
		return since
	}
	return min(since, EpochTime(v.t.epoch)*1000)
}
