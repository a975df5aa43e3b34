package catalog

import (
	"hash/maphash"
	"sync/atomic"

	"github.com/lockstep-kms/lockstep/fsm"
)

// cacheSeed keeps callers from choosing names that collide. It is immutable.
var cacheSeed = maphash.MakeSeed()

// changeTable holds the log index of the last change of each record, by a hash of its id. Records that share a slot
// only cause cache misses. Consecutive views share a table, which is updated before each view is published.
type changeTable [1 << 15]atomic.Uint64

func slotOf(id fsm.ID) uint16 {
	return uint16(maphash.String(cacheSeed, string(id)) % uint64(len(changeTable{})))
}

// noteChanges invalidates the cached values that depend on the changed records. Every value depends on the epoch, the
// level and the keyring, so a change of those starts a new table, as a full reload does.
func (b *builder) noteChanges(state *fsm.View, changes []fsm.Change) {
	keyringChanged := false
	for _, c := range changes {
		for _, r := range c.Refs {
			b.changes[slotOf(r.ID)].Store(c.Index)
			keyringChanged = keyringChanged || r.Kind == fsm.KindSealConfig
		}
	}
	if keyringChanged || state.Epoch() != b.published.Epoch() || state.Level() != b.published.Level() {
		b.changes = new(changeTable)
	}
}

// dependencies identifies the records from which a value was computed, and the view in which they were read.
type dependencies struct {
	table *changeTable
	index uint64
	slots []uint16
	// onEverything is set if the computation read more than single records.
	onEverything bool
}

// dependencies returns what was read through v, which must come from Recording.
func (v *View) dependencies() dependencies {
	d := dependencies{table: v.changes, index: v.Index(), slots: make([]uint16, len(v.reads.records)),
		onEverything: v.reads.unguarded != "" || len(v.reads.scopes) > 0}
	for i, r := range v.reads.records {
		d.slots[i] = slotOf(r.ID)
	}
	return d
}

// unchangedIn reports whether the records are the same in v, which may be older or newer than the original view.
func (d *dependencies) unchangedIn(v *View) bool {
	if d.table != v.changes {
		return false
	}
	if d.index == v.Index() {
		return true
	}
	older := min(d.index, v.Index())
	for _, slot := range d.slots {
		if d.table[slot].Load() > older {
			return false
		}
	}
	return !d.onEverything
}
