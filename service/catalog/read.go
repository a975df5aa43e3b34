package catalog

import (
	"iter"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/parallel"
	"github.com/lockstep-kms/lockstep/kms"
)

// decryptBatchSize is the number of records that one goroutine decrypts at a time.
const decryptBatchSize = 256

// loadedRecord is a record read from the state, with the result of decrypting it.
type loadedRecord struct {
	ref    fsm.Ref
	record fsm.Record
	body   any
	policy Policy // set only for key records
	err    error
}

// allRecords yields the live records that a catalog loads at the start. It skips key policies, which are read together
// with their keys.
func allRecords(state *fsm.View) iter.Seq[loadedRecord] {
	return func(yield func(loadedRecord) bool) {
		more := true
		for _, k := range kinds {
			if kind := k.ID; more && k.isIndexed() && kind != fsm.KindPolicy {
				state.Ascend(kind, "", func(id fsm.ID, r fsm.Record) bool {
					more = yield(loadedRecord{ref: fsm.Ref{Kind: kind, ID: id}, record: r})
					return more
				})
			}
		}
	}
}

// selectedRecords yields the records named by refs, including tombstones.
func (b *builder) selectedRecords(state *fsm.View, refs []fsm.Ref) iter.Seq[loadedRecord] {
	return func(yield func(loadedRecord) bool) {
		for _, ref := range refs {
			r, ok := state.GetAny(ref.Kind, ref.ID)
			if (!ok || r.Bare()) && KindOf(ref.Kind).foundByName {
				// This node has caught up with more deletions than keep their bodies. The earlier record has the name.
				r, ok = b.published.Get(ref.Kind, ref.ID)
				if !ok {
					continue
				}
				r.Deleted = true
			}
			f := loadedRecord{ref: ref, record: r}
			if !ok {
				f.err = ErrNotFound // The record's tombstone has been dropped.
			}
			if !yield(f) {
				return
			}
		}
	}
}

// ingest decrypts records, with the policy of each key, and inserts them into the trees in order. The only error is
// CodeSealed.
func (b *builder) ingest(state *fsm.View, all iter.Seq[loadedRecord]) error {
	return openEach(all, func(f *loadedRecord) { b.open(state, f) }, b.put)
}

// openEach calls open and then use for each record. It calls use in order, on the caller's goroutine. If there are many
// records, other goroutines open the following batches in parallel. It stops at a record whose error is CodeSealed, and
// returns that error.
func openEach(all iter.Seq[loadedRecord], open, use func(*loadedRecord)) error {
	openAll := func(part []loadedRecord) []loadedRecord {
		for i := range part {
			open(&part[i])
		}
		return part
	}
	useAll := func(part []loadedRecord) error {
		for i := range part {
			f := &part[i]
			if f.err != nil && kms.CodeOf(f.err) == kms.CodeSealed {
				return f.err
			}
			use(f)
		}
		return nil
	}
	var part, spare []loadedRecord
	full := func(yield func([]loadedRecord) bool) {
		for f := range all {
			if part = append(part, f); len(part) == decryptBatchSize {
				if !yield(part) {
					return
				}
				part, spare = spare, nil
			}
		}
	}
	for opened := range parallel.Map(full, openAll) {
		if err := useAll(opened); err != nil {
			return err
		}
		spare = opened[:0]
	}
	return useAll(openAll(part))
}

// open decrypts a record and, if it is a key, its policy. It does not modify the builder.
func (b *builder) open(state *fsm.View, f *loadedRecord) {
	if f.err == nil {
		f.body, f.err = recordCodec.open(b.session.barrier, f.ref, f.record)
	}
	if k, isKey := f.body.(*kms.Key); isKey && f.err == nil && !f.record.Deleted && !k.DefaultPolicy {
		f.policy = b.policy(state, NewIDs(b.session.barrier).Policy(k.Scope, k.ID))
	}
}

// policy reads a key policy from its record. The result has no document if the record is missing or cannot be
// decrypted.
func (b *builder) policy(state *fsm.View, ref fsm.Ref) Policy {
	r, ok := state.Get(ref.Kind, ref.ID)
	if !ok {
		return Policy{Record: ref.ID}
	}
	body, err := recordCodec.open(b.session.barrier, ref, r)
	if err != nil {
		logUnreadable(b.log, ref, err)
		return Policy{Record: ref.ID}
	}
	return Policy{Record: ref.ID, Revision: r.Revision, Document: KeyDocument(body.(*kms.Policy))}
}
