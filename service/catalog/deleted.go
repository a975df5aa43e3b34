package catalog

import (
	"slices"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// DeletedKey describes a deleted key, using the information left in its tombstones.
type DeletedKey struct {
	Scope kms.Scope
	ID    string
	At    int64  // log time in ms at which the key's last material was deleted
	Term  uint32 // the newest generation of the keyring that encrypted the key's records
	InUse bool   // whether a key in another region still uses the material
}

// DeletedKeys returns up to limit deleted keys that still have a tombstone, latest first. It also returns the number of
// older tombstones that it did not examine. If ref has an id, only keys with that id are returned. If ref also has a
// scope, the scope must match too.
func (v *View) DeletedKeys(ref kms.KeyRef, limit int) (found []DeletedKey, others int, err error) {
	v.ReadUnguarded("the tombstones of keys")
	all := v.state.Deleted(fsm.KindKey)
	for i, id := range slices.Backward(all) {
		if len(found) == limit {
			return found, i + 1, nil
		}
		record, _ := v.state.GetAny(fsm.KindKey, id)
		body, err := recordCodec.open(v.session.barrier, fsm.Ref{Kind: fsm.KindKey, ID: id}, record)
		if kms.CodeOf(err) == kms.CodeSealed {
			return nil, 0, err
		}
		k, ok := body.(*kms.Key)
		if err != nil || !ok || ref.ID != "" && (k.ID != ref.ID || ref.Scope.Region != "" && k.Scope != ref.Scope) {
			continue
		}
		d := DeletedKey{Scope: k.Scope, ID: k.ID, At: record.Stamp, Term: record.Term}
		dropped := v.state.DroppedEarly(fsm.KindMaterial, v.IDs().TombstonesOf(k.Scope.Account))
		for _, m := range k.AllMaterials() {
			ref := v.IDs().Material(m.ID)
			if record, there := v.state.GetAny(ref.Kind, ref.ID); there {
				d.InUse = d.InUse || !record.Deleted
				d.At, d.Term = max(d.At, record.Stamp), max(d.Term, record.Term)
			} else if k.MultiRegion != nil && dropped > d.At {
				// Another region may have kept the material until then.
				d.At = dropped
				d.Term = v.Term()
			}
		}
		if discard := v.Discard(); d.At < discard.Began { // Its tombstones may have been re-encrypted since.
			d.Term = min(d.Term, discard.Term-1)
		}
		found = append(found, d)
	}
	return found, 0, nil
}

// BroughtAt returns the time, in Unix ms, at which records from a backup were last written to the log, or 0 if that
// never happened.
func (v *View) BroughtAt() int64 {
	v.ReadUnguarded("the parts of staged backups")
	return v.state.BroughtAt()
}

// Keyring reports whether this node still has the given term (generation) of the keyring. If a rekey has replaced the
// term, the second result is the time at which the term's keys can be removed. That result is 0 for any other term, or
// if the time is unknown.
func (v *View) Keyring(term uint32) (state ceremony.KeyringState, until int64) {
	b := v.session.barrier
	switch {
	case term < b.OldestTerm():
		return ceremony.KeyringGone, 0
	case term < b.Term():
		until, _ = v.TermsEnd()
		return ceremony.KeyringReplaced, until
	}
	return ceremony.KeyringPresent, 0
}

// Term returns the keyring's current term (generation), under which new records are encrypted.
func (v *View) Term() uint32 { return v.session.barrier.Term() }
