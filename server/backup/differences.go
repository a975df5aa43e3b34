package backup

import (
	"bytes"
	"fmt"
	"reflect"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// An operator agrees to a hash of the report, so its order is fixed: a later kind follows these lists. If a leader of
// another release words the report differently, the operator is asked again.
var (
	lostOrder = []fsm.Kind{
		fsm.KindKey, fsm.KindSecret, fsm.KindObject,
		fsm.KindAccount, fsm.KindIdentity, fsm.KindCredential, fsm.KindManagedPolicy,
		fsm.KindProvider, fsm.KindAlias, fsm.KindGrant, fsm.KindMount, fsm.KindAuthMount,
	}
	revivedOrder = []fsm.Kind{
		fsm.KindAccount, fsm.KindKey, fsm.KindPolicy, fsm.KindGrant, fsm.KindAlias, fsm.KindIdentity,
		fsm.KindCredential,
		fsm.KindManagedPolicy, fsm.KindProvider, fsm.KindSecret, fsm.KindSetting, fsm.KindMount, fsm.KindAuthMount,
	}
)

// findLost reports to the callback everything that a restore would lose, the irreplaceable first. It compares the
// current state (now) with the earlier state (then).
func findLost(then, now *catalog.View, found func(ceremony.Difference)) {
	for _, kind := range catalog.Reported(lostOrder) {
		eachChanged(now, then, kind.ID, func(is, was any) {
			if d := kind.Lost(is, was); d.How != "" {
				d.How += aliasNote(is, then, now)
				found(d)
			}
		})
	}
}

// findRevived reports to the callback everything that a restore would bring back. These are the keys, access keys and
// permissions that are in the earlier state (then) but not in the current state (now).
func findRevived(then, now *catalog.View, found func(ceremony.Difference)) {
	for _, kind := range catalog.Reported(revivedOrder) {
		eachChanged(then, now, kind.ID, func(was, is any) {
			if d := kind.Revived(was, is); d.How != "" {
				d.How += aliasNote(was, then, now)
				found(d)
			}
		})
	}
	const bound = kms.SettingRevocationBound
	if !then.Has(then.IDs().Setting(bound)) && then.RevocationBound() > now.RevocationBound() {
		found(ceremony.Difference{What: "setting", Name: bound, How: "is reset to its default"})
	}
}

const maxWarningsPerKind = 20

// findWarnings describes the other changes that a restore would undo. They are not part of the hash that an operator
// agrees to.
func findWarnings(then, now *catalog.View) (notes []string) {
	for _, kind := range catalog.Reported(nil) {
		if kind.Warn == nil {
			continue
		}
		count := 0
		note := func(is, was any) {
			if d := kind.Warn(is, was); d.How != "" {
				if count++; count <= maxWarningsPerKind {
					notes = append(notes, fmt.Sprintf("The %s %s %s.", d.What, kms.Printable(d.Name), d.How))
				}
			}
		}
		eachChanged(now, then, kind.ID, note)
		eachChanged(then, now, kind.ID, func(was, is any) {
			if is == nil {
				note(nil, was)
			}
		})
		if count > maxWarningsPerKind {
			notes = append(notes, fmt.Sprintf("Changes to %d more of that kind are undone.", count-maxWarningsPerKind))
		}
	}
	return notes
}

// eachChanged visits each record of the given kind in the first view that is different or missing in the second view.
// If the record is missing, inB is nil. A record is skipped if the first view cannot decrypt it, because it is unusable
// there.
func eachChanged(a, b *catalog.View, kind fsm.Kind, visit func(inA, inB any)) {
	a.State().Ascend(kind, "", func(id fsm.ID, r fsm.Record) bool {
		ref := fsm.Ref{Kind: kind, ID: id}
		other, live := b.State().Get(kind, id)
		if live && bytes.Equal(other.Body, r.Body) {
			return true
		}
		inA, err := a.Open(ref)
		if err != nil {
			return true
		}
		var inB any
		if live {
			inB, _ = b.Open(ref)
		}
		if !reflect.DeepEqual(inA, inB) { // Equal contents mean that the record was only re-encrypted.
			visit(inA, inB)
		}
		catalog.WipeBody(inA)
		catalog.WipeBody(inB)
		return true
	})
}
