package catalog

import (
	"iter"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/parallel"
	"github.com/lockstep-kms/lockstep/kms"
)

// readAtOnce is how many records one goroutine opens.
const readAtOnce = 256

// found is a record as it was read.
type found struct {
	ref    fsm.Ref
	record fsm.Record
	body   any
	policy Policy // of a key
	err    error
}

// everything yields the live records that a catalog begins with. Policies are read with their keys.
func everything(state *fsm.View) iter.Seq[found] {
	return func(yield func(found) bool) {
		more := true
		for _, kind := range indexed {
			if more && kind != fsm.KindPolicy {
				state.Ascend(kind, "", func(id fsm.ID, r fsm.Record) bool {
					more = yield(found{ref: fsm.Ref{Kind: kind, ID: id}, record: r})
					return more
				})
			}
		}
	}
}

// only yields some records, tombstones too.
func only(state *fsm.View, refs []fsm.Ref) iter.Seq[found] {
	return func(yield func(found) bool) {
		for _, ref := range refs {
			r, ok := state.GetAny(ref.Kind, ref.ID)
			f := found{ref: ref, record: r}
			if !ok {
				f.err = ErrNotFound // a tombstone that was dropped
			}
			if !yield(f) {
				return
			}
		}
	}
}

// take opens records and puts them into the trees, in order. When they are many, other cores open the next ones meanwhile. The error is CodeSealed.
func (b *builder) take(state *fsm.View, all iter.Seq[found]) error {
	var part, spare []found
	full := func(yield func([]found) bool) {
		for f := range all {
			if part = append(part, f); len(part) == readAtOnce {
				if !yield(part) {
					return
				}
				part, spare = spare, nil
			}
		}
	}
	for opened := range parallel.Map(full, func(part []found) []found { return b.openAll(state, part) }) {
		if err := b.putAll(opened); err != nil {
			return err
		}
		spare = opened[:0]
	}
	return b.putAll(b.openAll(state, part))
}

func (b *builder) putAll(part []found) error {
	for i := range part {
		f := &part[i]
		if f.err != nil && kms.CodeOf(f.err) == kms.CodeSealed {
			return f.err
		}
		b.put(f)
	}
	return nil
}

// openAll opens records, and a key's policy with it. It changes nothing of the builder.
func (b *builder) openAll(state *fsm.View, part []found) []found {
	for i := range part {
		f := &part[i]
		if f.err == nil {
			f.body, f.err = records.open(b.session.barrier, f.ref, f.record)
		}
		if k, isKey := f.body.(*kms.Key); isKey && f.err == nil && !f.record.Deleted && !k.DefaultPolicy {
			f.policy = b.policy(state, NewIDs(b.session.barrier).Policy(k.Scope, k.ID))
		}
	}
	return part
}

// policy returns the policy of a record, without a document when there is none or it does not open.
func (b *builder) policy(state *fsm.View, ref fsm.Ref) Policy {
	r, ok := state.Get(ref.Kind, ref.ID)
	if !ok {
		return Policy{Record: ref.ID}
	}
	body, err := records.open(b.session.barrier, ref, r)
	if err != nil {
		b.alarm(ref, err)
		return Policy{Record: ref.ID}
	}
	return Policy{Record: ref.ID, Revision: r.Revision, Document: newDocument(policy.KeyPolicy, body.(*kms.Policy).Document)}
}
