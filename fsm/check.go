package fsm

import (
	"fmt"
	"slices"
)

// check returns an error if the transaction is malformed. It does not look at the state, so it gives the same result on
// the node that builds the transaction, on the leader and on every node that applies the transaction.
func (t *Txn) check() error {
	if t.ID == (TxnID{}) {
		return fmt.Errorf("fsm: the transaction has no id")
	}
	if err := checkEvent(t.Event); err != nil {
		return err
	}
	if t.Based < 0 {
		return fmt.Errorf("fsm: %s is based on a negative log time", t.Event)
	}
	if len(t.Guards) > MaxGuards || len(t.ScopeGuards) > MaxScopeGuards || len(t.Writes) > MaxWrites {
		return fmt.Errorf("fsm: %s has too many guards or writes", t.Event)
	}
	for i := range t.Guards {
		g := &t.Guards[i]
		if err := checkRef(g.Kind, g.ID); err != nil {
			return fmt.Errorf("fsm: %s: guard: %w", t.Event, err)
		}
		if g.Revision > maxRevision {
			return fmt.Errorf("fsm: %s: guard: revision out of bounds", t.Event)
		}
	}
	for i := range t.Writes {
		w := &t.Writes[i]
		if err := w.check(); err != nil {
			return fmt.Errorf("fsm: %s: write of %v: %w", t.Event, w.Kind, err)
		}
		for j := range i {
			if t.Writes[j].Kind == w.Kind && t.Writes[j].ID == w.ID {
				return fmt.Errorf("fsm: %s writes one %v twice", t.Event, w.Kind)
			}
		}
	}
	return nil
}

func checkEvent(event string) error {
	if len(event) == 0 || len(event) > MaxEvent {
		return fmt.Errorf("fsm: an event name must have 1 to %d bytes", MaxEvent)
	}
	for i := range len(event) {
		if c := event[i]; (c < 'a' || c > 'z') && c != '.' && c != '_' {
			return fmt.Errorf("fsm: an event name can contain only [a-z._]")
		}
	}
	return nil
}

func checkRef(kind Kind, id ID) error {
	if !kind.valid() {
		return fmt.Errorf("%v is not known to this release", kind)
	}
	if len(id) == 0 || len(id) > MaxID {
		return fmt.Errorf("an ID must have 1 to %d bytes", MaxID)
	}
	return nil
}

func (w *Write) check() error {
	if w.Delete && len(w.Scopes) > 1 {
		return fmt.Errorf("a tombstone can have at most one owner")
	}
	if w.Delete && w.Kind == KindLevel {
		return fmt.Errorf("a finalized cluster level cannot be deleted")
	}
	if w.Delete && w.Kind == KindOldestTerm {
		return fmt.Errorf("the record of retired internal encryption keys cannot be deleted")
	}
	return checkRecord(w.Kind, w.ID, w.Revision, w.Term, w.Body, w.Scopes)
}

// checkRecord validates the invariants of every record in a state, whether it is written or restored.
func checkRecord(kind Kind, id ID, revision uint64, term uint32, body []byte, scopes []ScopeID) error {
	if err := checkRef(kind, id); err != nil {
		return err
	}
	switch {
	case revision == 0 || revision > maxRevision:
		return fmt.Errorf("revision out of bounds")
	case kind.Clear() != (term == 0):
		return fmt.Errorf("invalid term %d: it must be 0 for unencrypted records, and nonzero for others", term)
	case len(body) == 0 || len(body) > kind.maxBody():
		return fmt.Errorf("a record body must have 1 to %d bytes", kind.maxBody())
	case len(scopes) > MaxScopes:
		return fmt.Errorf("a record cannot belong to more than %d scopes", MaxScopes)
	}
	for i := range scopes {
		if slices.Contains(scopes[:i], scopes[i]) {
			return fmt.Errorf("a scope is listed twice")
		}
	}
	switch kind {
	case KindLevel:
		return checkLevel(id)
	case KindRestore:
		if id == DiscardID {
			_, err := decodeDiscard(body)
			return err
		}
		return checkSwitch(id, body)
	case KindOldestTerm:
		return checkOldestTerm(id, body)
	}
	return nil
}
