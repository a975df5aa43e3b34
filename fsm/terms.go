package fsm

import (
	"encoding/binary"
	"fmt"

	"github.com/lockstep-kms/lockstep/storage"
)

// A keyring term is the number of one key in the keyring. Terms are retired oldest first, once nothing is encrypted
// under them. The record (KindOldestTerm, OldestTermID) holds the oldest remaining term in 4 bytes. That record can be
// written only when no record or tombstone has an older term. From then on, a transaction that was encrypted under a
// retired term is refused as a conflict, however late it arrives.

// OldestTermID is the id of the record that says which keyring term is the oldest.
const OldestTermID ID = "oldest"

// OldestTerm returns the body of the OldestTermID record for a term.
func OldestTerm(term uint32) []byte { return binary.BigEndian.AppendUint32(nil, term) }

func checkOldestTerm(id ID, body []byte) error {
	if id != OldestTermID || len(body) != 4 {
		return fmt.Errorf("the record of the oldest internal encryption key must have its reserved ID and contain a " +
			"4-byte number")
	}
	return nil
}

// termConflict returns the reason why the transaction's keyring terms conflict with the state, or "" if they do not.
func (s *state) termConflict(t *Txn) string {
	oldest := s.oldestTerm
	for i := range t.Writes {
		if w := &t.Writes[i]; w.Kind == KindOldestTerm {
			term := binary.BigEndian.Uint32(w.Body)
			if live, deleted := s.sealedBefore(term); live+deleted > 0 || term < oldest {
				return fmt.Sprintf("%d records are sealed under keyring terms before %d, and the oldest is %d", live+deleted, term, oldest)
			}
			oldest = term
		}
	}
	for i := range t.Writes {
		if w := &t.Writes[i]; w.Term > 0 && w.Term < oldest {
			return fmt.Sprintf("%v is sealed under keyring term %d, and the oldest is %d", Ref{w.Kind, w.ID}, w.Term, oldest)
		}
	}
	return ""
}

// countTerm adjusts the count of records or tombstones for e's keyring term. It adds one if the parameter more is true,
// and otherwise subtracts one.
func (s *state) countTerm(e *entry, more bool) {
	all := s.recordsByTerm
	if e.deleted() {
		if all = s.tombstonesByTerm; e.term() == 0 {
			return
		}
	}
	switch n, _ := all.Get(e.term()); {
	case more:
		all.Set(e.term(), n+1)
	case n > 1:
		all.Set(e.term(), n-1)
	default:
		all.Delete(e.term())
	}
}

// SealedBefore returns the numbers of live records and of tombstones that are encrypted under keyring terms older than
// the given one.
func (v *View) SealedBefore(term uint32) (live, deleted uint64) { return v.t.sealedBefore(term) }

func (t *tables) sealedBefore(term uint32) (live, deleted uint64) {
	count := func(all *storage.Tree[uint32, uint64]) (sum uint64) {
		all.Ascend(1, func(one uint32, n uint64) bool {
			if one < term {
				sum += n
			}
			return one < term
		})
		return sum
	}
	return count(t.recordsByTerm), count(t.tombstonesByTerm)
}

// AscendBefore calls visit for every record and tombstone that is encrypted under a keyring term older than the given
// one. It stops when visit returns false. It goes in order of kind and id, and starts at the given Ref, inclusive. The
// zero Ref means the beginning. Other records are skipped without being copied.
func (v *View) AscendBefore(term uint32, from Ref, visit func(Ref, Record) bool) {
	going := true
	for kind := max(from.Kind, 1); kind.valid() && going; kind++ {
		if kind > from.Kind {
			from.ID = ""
		}
		v.t.records[kind].Ascend(from.ID, func(id ID, e *entry) bool {
			if t := e.term(); t > 0 && t < term {
				going = visit(Ref{kind, id}, e.record())
			}
			return going
		})
	}
}
