package catalog

import (
	"math"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
)

// Resealed is a part of the records that are still sealed under keyring terms which a rekey has replaced, sealed anew.
type Resealed struct {
	Writes []fsm.Write
	Guards []fsm.Guard // that nobody has written one of the records since the view
	Broken []fsm.Ref   // these do not open, and stay as they are
	Next   fsm.Ref     // what comes after the part; the zero Ref when nothing does
}

// Reseal seals records anew, beginning with one (the zero Ref is before all). It stops at a number of records or of bytes. Their contents stay
// the same, with one exception: audit anchors lose a head from before a restore. Such a head is void, but only the date of the record shows
// that, and the date changes. The error is CodeSealed.
func (v *View) Reseal(from fsm.Ref, most, bytes int) (all Resealed, err error) {
	b, size := v.session.barrier, 0
	v.state.AscendBefore(b.Term(), from, func(ref fsm.Ref, r fsm.Record) bool {
		if len(all.Writes) == most || size >= bytes {
			all.Next = ref
			return false
		}
		var w fsm.Write
		if w, err = v.reseal(ref, r); err != nil {
			if kms.CodeOf(err) == kms.CodeSealed {
				return false
			}
			all.Broken, err = append(all.Broken, ref), nil
			return true
		}
		all.Writes, all.Guards = append(all.Writes, w), append(all.Guards, v.Guard(ref))
		size += len(w.Body)
		return true
	})
	return all, err
}

func (v *View) reseal(ref fsm.Ref, r fsm.Record) (fsm.Write, error) {
	if ref.Kind == fsm.KindAuditAnchor {
		a, err := v.openAnchor(ref, r)
		if err != nil {
			return fsm.Write{}, err
		}
		defer clear(a.Seed)
		return v.Put(ref, a, r.Scopes...)
	}
	b := v.session.barrier
	plain, err := b.Open(uint8(ref.Kind), string(ref.ID), r.Revision, r.Body)
	if err != nil {
		return fsm.Write{}, err
	}
	return sealed(b, ref, v.state.NextRevision(ref.Kind, ref.ID), plain, r.Scopes)
}

// SealedRecords returns how many live records are sealed, and how many of them under keyring terms which a rekey has replaced.
func (v *View) SealedRecords() (all, old uint64) {
	all, _ = v.state.SealedBefore(math.MaxUint32)
	old, _ = v.state.SealedBefore(v.session.barrier.Term())
	return all, old
}

// TermsEnd returns the log time, in ms, at which keyring terms that a rekey has replaced can retire, if no live record is sealed under them by
// then: sessions and tokens from before have ended, and tombstones are gone. It is 0 when there are no such terms. unused reports that nothing in the
// state is sealed under them.
func (v *View) TermsEnd() (end int64, unused bool) {
	b := v.session.barrier
	if b.OldestTerm() == b.Term() {
		return 0, true
	}
	r, _ := v.state.Get(fsm.KindSealConfig, SealConfigID)
	replaced := r.Stamp
	if ended := v.EndedTerms(0); len(ended) > 0 {
		replaced = ended[len(ended)-1].Until
	}
	live, deleted := v.state.SealedBefore(b.Term())
	if deleted > 0 {
		return replaced + fsm.TombstoneAge, false
	}
	return replaced + longestSession, live == 0
}

// RetireTerms makes the writes that end all keyring terms but the active one. They are refused while anything is sealed under the others, and
// while another set of key shares is to take over, whose keyring has them.
func (v *View) RetireTerms() (writes []fsm.Write, guards []fsm.Guard, err error) {
	present, guard, err := v.SealConfig()
	if err != nil {
		return nil, nil, err
	}
	b := v.session.barrier
	next, err := b.Retire(present)
	if err != nil {
		return nil, nil, err
	}
	body, err := next.Encode()
	oldest := fsm.Write{Kind: fsm.KindOldestTerm, ID: fsm.OldestTermID, Revision: v.state.NextRevision(fsm.KindOldestTerm, fsm.OldestTermID), Body: fsm.OldestTerm(b.Term())}
	return []fsm.Write{v.PutSealConfig(body), oldest}, []fsm.Guard{guard, Absent(v.IDs().Rekey())}, err
}

// Outlived reports whether a token was sealed under a keyring term that has retired, by what the token says.
func (v *View) Outlived(token []byte) bool {
	return len(token) >= seal.TokenOverhead && seal.TokenTerm(token) < v.session.barrier.OldestTerm()
}
