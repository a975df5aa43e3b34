package catalog

import (
	"iter"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
)

// The catalog adds up what each account stores for its keys: the keys, their versions, policies, aliases and grants.
// The sums are not stored, so they hold at every level, and for the records of every release.

// These are the estimates, in bytes, from which sizes are computed.
const (
	recordSize   = 512  // a record's fixed fields, its encryption, and its place in the trees
	tagSize      = 16   // a tag, apart from its text
	rsaKeySize   = 2560 // the largest RSA key
	otherKeySize = 512  // the largest material of other specs; that of a symmetric key fits into recordSize
)

// keySize returns the size of a key with all its versions. It ignores the key's state and schedules, and whether
// imported material is present, so that changing those never needs room.
func keySize(k *kms.Key) int64 {
	size := recordSize + len(k.Description)
	for name, value := range k.Tags {
		size += tagSize + len(name) + len(value)
	}
	version := recordSize
	if k.Spec.IsRSA() {
		version += rsaKeySize
	} else if k.Spec != kms.SymmetricDefault {
		version += otherKeySize
	}
	versions := len(k.Materials) + len(k.Merged)
	if k.Announced != nil {
		versions++
	}
	return int64(size + max(versions, 1)*version)
}

// textSize returns the size of a record whose only long part is the text.
func textSize[T string | []byte](text T) int64 { return int64(recordSize + len(text)) }

// policySize returns the size of the key's own policy, if it has one.
func (p *packedKey) policySize() int64 {
	if p.policy == nil || p.policy.Document == nil {
		return 0
	}
	return textSize(p.policy.Document.Text)
}

// charge adds to the bytes of an account's region.
func (b *builder) charge(r *region, size int64) {
	r.keyBytes += size
	b.keyBytes += size
}

// KeyBytes returns the size of an account's keys in all regions, with their versions, policies, aliases and grants.
func (v *View) KeyBytes(account string) (size int64) {
	v.ReadUnguarded("the bytes of keys")
	if t, ok := v.tenants.Get(account); ok {
		for _, r := range t.regions {
			size += r.keyBytes
		}
	}
	return size
}

// AllKeyBytes returns the sum of KeyBytes over all accounts.
func (v *View) AllKeyBytes() int64 {
	v.ReadUnguarded("the bytes of keys")
	return v.keyBytes
}

// Growth is a write that adds to an account's KeyBytes.
type Growth struct {
	Account string
	Record  int // bytes of the record afterwards
}

// Growths yields those of the writes that add to an account's KeyBytes.
func (v *View) Growths(writes []fsm.Write) iter.Seq[Growth] {
	return func(yield func(Growth) bool) {
		for _, w := range writes {
			if w.Delete {
				continue
			}
			ref := fsm.Ref{Kind: w.Kind, ID: w.ID}
			account, size := v.measure(ref, fsm.Record{Revision: w.Revision, Body: w.Body})
			if size == 0 {
				continue
			}
			var before int64
			if old, ok := v.get(ref); ok {
				_, before = v.measure(ref, old)
			}
			if size > before && !yield(Growth{account, len(w.Body)}) {
				return
			}
		}
	}
}

// measure returns the account to whose KeyBytes a record belongs, and its size. Both are zero for other kinds, and for
// a record that does not open.
func (v *View) measure(ref fsm.Ref, r fsm.Record) (account string, size int64) {
	switch ref.Kind {
	case fsm.KindKey, fsm.KindPolicy, fsm.KindAlias, fsm.KindGrant:
	default:
		return "", 0
	}
	body, err := recordCodec.open(v.session.barrier, ref, r)
	if err != nil {
		return "", 0
	}
	switch body := body.(type) {
	case *kms.Key:
		return body.Scope.Account, keySize(body)
	case *kms.Policy:
		return body.Scope.Account, textSize(body.Document)
	case *kms.Alias:
		return body.Scope.Account, textSize(body.Name)
	case *kms.Grant:
		return body.Scope.Account, textSize(r.Body)
	}
	return "", 0
}

// NameOwner makes an account the owner of the tombstones among the writes, so that they displace only that account's
// older ones.
func (v *View) NameOwner(writes []fsm.Write, account string) {
	if account == "" || v.state.Level() < fsm.StorageLevel {
		return
	}
	var owner []fsm.ScopeID
	for i := range writes {
		if !writes[i].Delete {
			continue
		}
		if owner == nil {
			owner = []fsm.ScopeID{v.IDs().TombstonesOf(account)}
		}
		writes[i].Scopes = owner
	}
}

// MayHaveForgotten reports whether the account may have deleted an object of the kind, which was created at the given
// time in Unix ms, although the state has no tombstone of it. That happens after fsm.MaxTombstones later deletions.
func (v *View) MayHaveForgotten(kind fsm.Kind, account string, created int64) bool {
	v.ReadUnguarded("the encrypted records")
	until := v.state.DroppedEarly(kind, v.IDs().TombstonesOf(account))
	// A creation in the future was dated by wrong clocks, and proves nothing.
	return until > 0 && (created <= until+fsm.TimeAhead || created > v.LogTime())
}
