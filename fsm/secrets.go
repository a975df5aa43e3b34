package fsm

// ValueTombstonesLevel is the format level from which the state keeps only the newest maxValueTombstones tombstones of
// secret values. Nodes of earlier releases keep them all, so below this level the states would diverge.
const ValueTombstonesLevel = 3

// maxValueTombstones bounds the tombstones of secret values. A secret that keeps only its last versions leaves one with
// every write, and a week of those would fill a node's memory. Nothing reads them, because the secret's own record says
// which versions were destroyed. The newest are kept all the same: dropping a tombstone raises the kind's floor, and a
// floor close to the present would make concurrent writes Stale.
const maxValueTombstones = 20_000

// dropValueTombstones drops the oldest tombstones of secret values while there are too many.
func (s *state) dropValueTombstones() {
	if s.level < ValueTombstonesLevel {
		return
	}
	for range min(s.valueTombstones.Len()-maxValueTombstones, maxDroppedPerCommand) {
		t, _, _ := s.valueTombstones.Min()
		s.dropTombstone(t)
	}
}

// trackSecret updates the derived data of secrets for a record that is added, or removed if added is false.
func (s *state) trackSecret(kind Kind, id ID, e *entry, added bool) {
	switch {
	case kind == KindSecretValue && e.deleted() && added:
		s.valueTombstones.Set(tombstone{e.stamp, kind, id}, struct{}{})
	case kind == KindSecretValue && e.deleted():
		s.valueTombstones.Delete(tombstone{e.stamp, kind, id})
	case (kind == KindSecret || kind == KindSecretValue || kind == KindObject) && e.numMemberships() > 0:
		change := int64(len(e.body()))
		if !added {
			change = -change
		}
		if bytes, _ := s.secretBytes.Get(e.scope(0)); bytes+change == 0 {
			s.secretBytes.Delete(e.scope(0))
		} else {
			s.secretBytes.Set(e.scope(0), bytes+change)
		}
	}
}

// SecretBytes returns the total size of the bodies of the live secrets, values and objects whose first scope is id.
func (v *View) SecretBytes(id ScopeID) int64 {
	bytes, _ := v.t.secretBytes.Get(id)
	return bytes
}
