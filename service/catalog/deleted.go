package catalog

import (
	"slices"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// DeletedKey is a key that was deleted, as far as its tombstones tell.
type DeletedKey struct {
	Scope kms.Scope
	ID    string
	At    int64  // log time at which the last of its material went, ms
	Term  uint32 // the newest keyring term that its records were sealed under
	InUse bool   // a key of another region has its material
}

// DeletedKeys returns deleted keys that still have a tombstone, the latest first, up to a number, and how many more there are. With an id in ref
// it returns only keys of that id, and of ref's scope if it has one.
func (v *View) DeletedKeys(ref kms.KeyRef, most int) (found []DeletedKey, others int, err error) {
	all := v.state.Deleted(fsm.KindKey)
	for i, id := range slices.Backward(all) {
		if len(found) == most {
			return found, i + 1, nil
		}
		record, _ := v.state.GetAny(fsm.KindKey, id)
		body, err := records.open(v.session.barrier, fsm.Ref{Kind: fsm.KindKey, ID: id}, record)
		if kms.CodeOf(err) == kms.CodeSealed {
			return nil, 0, err
		}
		k, ok := body.(*kms.Key)
		if err != nil || !ok || ref.ID != "" && (k.ID != ref.ID || ref.Scope.Region != "" && k.Scope != ref.Scope) {
			continue
		}
		d := DeletedKey{Scope: k.Scope, ID: k.ID, At: record.Stamp, Term: record.Term}
		for _, m := range k.AllMaterials() {
			ref := v.IDs().Material(m.ID)
			if record, there := v.state.GetAny(ref.Kind, ref.ID); there {
				d.InUse = d.InUse || !record.Deleted
				d.At, d.Term = max(d.At, record.Stamp), max(d.Term, record.Term)
			}
		}
		found = append(found, d)
	}
	return found, 0, nil
}

// BroughtAt returns the log time at which records of a backup last came into the log, see fsm.View.
func (v *View) BroughtAt() int64 { return v.state.BroughtAt() }

// Keyring says whether this node has the keys up to a keyring term, and when they go; 0: not known.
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

// Term is the keyring term that records are sealed under.
func (v *View) Term() uint32 { return v.session.barrier.Term() }
