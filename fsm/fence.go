package fsm

import "slices"

// FenceID is the id of the KindRestore record that fences the state before a restore. While the record is live, no key
// material or secret value can be written. A backup taken after the fence is set therefore contains all the material
// and secret values that the restore will undo. Other changes, most importantly revocations, are still allowed.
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

// DeletionsKnownSince returns a log time, in ms, such that every record of the kind that was deleted since then still
// has its tombstone.
func (v *View) DeletionsKnownSince(kind Kind) int64 {
	since := v.t.logTime - TombstoneAge
	// An epoch begins with equal floors, and accounts are never deleted. A floor above the floor of accounts therefore
	// means that a record was deleted in this epoch and its tombstone was dropped.
	if v.Floor(kind) > v.Floor(KindAccount) {
		return since
	}
	return min(since, EpochTime(v.t.epoch)*1000)
}
