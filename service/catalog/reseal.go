package catalog

import (
	"math"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
)

// Resealed is a batch of records that Reseal has re-encrypted because a rekey replaced the keys that encrypted them.
type Resealed struct {
	Writes []fsm.Write
	Broken []fsm.Ref // records that cannot be decrypted and are left unchanged
	Next   fsm.Ref   // start of the next batch; the zero Ref after the last batch
}

// Reseal finds the records whose encryption keys a rekey has replaced, and re-encrypts them under the current keyring.
// It starts at the given Ref (the zero Ref means the beginning) and stops when it reaches maxRecords or maxBytes. The
// only error is CodeSealed.
//
// The records' contents stay the same, with one exception: an audit anchor from before a restore loses its position in
// the audit trail. That position is outdated. Only the record's timestamp shows this, and rewriting the record changes
// the timestamp.
//
// While the old keyring is being discarded, Reseal also re-encrypts tombstones, and deletes the old stored tokens.
func (v *View) Reseal(from fsm.Ref, maxRecords, maxBytes int) (all Resealed, err error) {
	b, size, discarding := v.session.barrier, 0, v.Discard().Pending()
	v.state.AscendBefore(b.Term(), from, func(ref fsm.Ref, r fsm.Record) bool {
		if r.Deleted && !discarding {
			return true
		}
		if len(all.Writes) == maxRecords || size >= maxBytes {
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
		v.read(ref.Kind, ref.ID)
		all.Writes = append(all.Writes, w)
		size += len(w.Body)
		return true
	})
	return all, err
}

func (v *View) reseal(ref fsm.Ref, r fsm.Record) (fsm.Write, error) {
	if r.Deleted {
		return v.resealTombstone(ref, r)
	}
	if ref.Kind == fsm.KindStoredToken && v.isDiscarded(r.Term) {
		return v.endStoredToken(ref.ID)
	}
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
	return encryptRecord(b, ref, v.state.NextRevision(ref.Kind, ref.ID), plain, r.Scopes)
}

// SealedRecords returns the number of live encrypted records, and how many of them are encrypted under keys that a
// rekey has replaced. While the old keyring is being discarded, tombstones count too.
func (v *View) SealedRecords() (all, old uint64) {
	v.ReadUnguarded("the counts of records by keyring term")
	all, deleted := v.state.SealedBefore(math.MaxUint32)
	old, oldDeleted := v.state.SealedBefore(v.session.barrier.Term())
	if v.Discard().Pending() {
		return all + deleted, old + oldDeleted
	}
	return all, old
}

// TermsEnd returns the time, in Unix ms, at which the keyring's old terms (generations) can be removed. A term is old
// once a rekey has replaced it. By that time, the sessions and tokens of the old terms have expired and their
// tombstones are gone. The time is 0 if there are no old terms. Removal also requires that no live record uses them.
// The second result is true if nothing in the state is encrypted under an old term.
func (v *View) TermsEnd() (end int64, unused bool) {
	v.ReadUnguarded("the counts of records by keyring term")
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
	if d := v.Discard(); d.Pending() {
		return d.Began, live+deleted == 0
	}
	if deleted > 0 {
		return replaced + fsm.TombstoneAge, false
	}
	return replaced + LongestSession, live == 0
}

// RetireTerms returns the writes that remove all terms (generations) from the keyring except the active term. The
// transaction fails if any record is still encrypted under an old term. The caller must check that no rekey is pending,
// because the rekey's keyring contains the old terms.
func (v *View) RetireTerms() ([]fsm.Write, error) {
	present, err := v.SealConfig()
	if err != nil {
		return nil, err
	}
	b := v.session.barrier
	next, err := b.Retire(present)
	if err != nil {
		return nil, err
	}
	body, err := next.Encode()
	oldest := fsm.Write{Kind: fsm.KindOldestTerm, ID: fsm.OldestTermID, Revision: v.state.NextRevision(fsm.KindOldestTerm, fsm.OldestTermID), Body: fsm.OldestTerm(b.Term())}
	return []fsm.Write{v.PutSealConfig(body), oldest}, err
}

// HasRetiredTerm reports whether a token claims to be encrypted under a key that has been removed from the keyring, or
// is being discarded. It does not verify the token.
func (v *View) HasRetiredTerm(token []byte) bool {
	if len(token) < seal.TokenOverhead {
		return false
	}
	term := seal.TokenTerm(token)
	return v.isDiscarded(term) || term < v.session.barrier.OldestTerm()
}
