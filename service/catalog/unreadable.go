package catalog

import (
	"bytes"
	"iter"
	"log/slog"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
)

// CountUnreadable decrypts and decodes the records that Unseal would, and returns what View.Unreadable would then
// report. It builds no catalog and keeps no record, so that a backup can be checked in little memory.
//
// The records must come in order of kind. The caller still owns b. The function visit gets each
// decrypted body. The only error is CodeSealed.
func CountUnreadable(b *seal.Barrier, records iter.Seq2[fsm.Ref, fsm.Record], log *slog.Logger,
	visit func(body any)) (int, error) {
	indexed := func(yield func(loadedRecord) bool) {
		for ref, r := range records {
			if r.Deleted || !KindOf(ref.Kind).isIndexed() {
				continue
			}
			if r.Body = bytes.Clone(r.Body); !yield(loadedRecord{ref: ref, record: r}) {
				return
			}
		}
	}
	open := func(f *loadedRecord) {
		if f.body, f.err = recordCodec.open(b, f.ref, f.record); f.err != nil {
			return
		}
		switch body := f.body.(type) {
		case *kms.Key:
			if !body.DefaultPolicy {
				f.policy.Record = NewIDs(b).Policy(body.Scope, body.ID).ID
			}
		case *kms.Alias:
			_, f.err = kms.KeyIDBytes(body.KeyID)
		case *kms.Credential:
			clear(body.Secret)
		}
	}
	unreadable := 0
	lackedPolicies := map[fsm.ID]struct{}{} // A key counts as unreadable until its policy has been read.
	err := openEach(indexed, open, func(f *loadedRecord) {
		visit(f.body)
		switch {
		case f.err != nil:
			logUnreadable(log, f.ref, f.err)
			if f.ref.Kind != fsm.KindPolicy {
				unreadable++
			}
		case f.ref.Kind == fsm.KindPolicy:
			delete(lackedPolicies, f.ref.ID)
		case f.policy.Record != "":
			lackedPolicies[f.policy.Record] = struct{}{}
		}
	})
	return unreadable + len(lackedPolicies), err
}

// hasUnreadable reports whether a record in one of an account's scopes cannot be decrypted.
func (v *View) hasUnreadable(kind fsm.Kind, account string, scope func(IDs, string) fsm.ScopeID) bool {
	for key := range v.unreadable.Scan {
		if id, is := strings.CutPrefix(key, refKey(fsm.Ref{Kind: kind})); is {
			if r, _ := v.state.Get(kind, fsm.ID(id)); slices.Contains(r.Scopes, scope(v.IDs(), account)) {
				return true
			}
		}
	}
	return false
}
