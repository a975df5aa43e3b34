package catalog

import (
	"iter"
	"math"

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

// Size is a number of bytes of keys. It tells apart what predates level 4, which the default limit does not count.
type Size struct {
	All     int64
	Old     int64 // keys, versions, aliases and grants that were created before level 4 was taken
	OldText int64 // descriptions, tags and policies of old keys; they have no date, so they may have grown since
}

func (s Size) plus(o Size) Size { return Size{s.All + o.All, s.Old + o.Old, s.OldText + o.OldText} }
func (s Size) negated() Size    { return Size{-s.All, -s.Old, -s.OldText} }

// cutoff is the log time before which an object counts as old. It is compared with creation times, because rotations
// and re-encryption change the stamps of records.
type cutoff int64

// cutoffOf returns when level 4 was taken. Until then, everything is old.
func cutoffOf(state *fsm.View) cutoff {
	if r, ok := state.Get(fsm.KindLevel, fsm.LevelID(fsm.StorageLevel)); ok {
		return cutoff(r.Stamp)
	}
	return math.MaxInt64
}

// dated returns the size of an object that does not grow after its creation.
func (c cutoff) dated(created, size int64) Size {
	if created < int64(c) {
		return Size{All: size, Old: size}
	}
	return Size{All: size}
}

// text returns the size of a key's description, tags or policy.
func (c cutoff) text(k *kms.Key, size int64) Size {
	return Size{All: size, OldText: c.dated(k.Created, size).Old}
}

// key returns the size of a key with all its versions and a policy. It ignores the key's state and schedules, and
// whether imported material is present, so that changing those never needs room.
func (c cutoff) key(k *kms.Key, policySize int64) Size {
	text := len(k.Description)
	for name, value := range k.Tags {
		text += tagSize + len(name) + len(value)
	}
	version := int64(recordSize)
	if k.Spec.IsRSA() {
		version += rsaKeySize
	} else if k.Spec != kms.SymmetricDefault {
		version += otherKeySize
	}
	var versions Size
	add := func(created int64) { versions = versions.plus(c.dated(max(k.Created, created), version)) }
	for i := range k.Materials {
		add(k.Materials[i].Created)
	}
	for i := range k.Merged {
		add(k.Merged[i].Created)
	}
	if k.Announced != nil {
		add(k.Announced.Created)
	}
	if versions.All == 0 {
		add(k.Created)
	}
	return versions.plus(c.dated(k.Created, recordSize)).plus(c.text(k, int64(text)+policySize))
}

func (c cutoff) alias(a *kms.Alias) Size { return c.dated(a.Created, textSize(a.Name)) }
func (c cutoff) grant(g *Grant) Size     { return c.dated(g.Created, g.size) }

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
func (b *builder) charge(r *region, size Size) {
	r.keyBytes = r.keyBytes.plus(size)
	b.keyBytes += size.All
}

// followCutoff counts everything again when level 4 is taken, so that the sums equal those of a restarted node.
func (b *builder) followCutoff(state *fsm.View) {
	c := cutoffOf(state)
	if c == b.cutoff {
		return
	}
	b.cutoff = c
	for id, a := range b.accounts {
		for _, r := range a.regions {
			b.account(id).dirtyRegions[r] = struct{}{}
			b.charge(r, r.keyBytes.negated())
			for item := range r.keys.Scan {
				b.charge(r, c.key(&item.key().Key, item.packed.policySize()))
			}
			for _, alias := range r.aliases.Scan {
				b.charge(r, c.alias(&alias.Alias))
			}
		}
	}
	for _, g := range b.grants {
		b.charge(b.account(g.Scope.Account).region(g.Scope.Region), c.grant(g))
	}
}

// KeyBytes returns the size of an account's keys in all regions, with their versions, policies, aliases and grants.
func (v *View) KeyBytes(account string) (size Size) {
	v.ReadUnguarded("the bytes of keys")
	if t, ok := v.tenants.Get(account); ok {
		for _, r := range t.regions {
			size = size.plus(r.keyBytes)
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
	Record  int  // bytes of the record afterwards
	OldText bool // whether it adds to Size.OldText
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
			if size.All == 0 {
				continue
			}
			var before Size
			if old, ok := v.get(ref); ok {
				_, before = v.measure(ref, old)
			}
			if size.All > before.All && !yield(Growth{account, len(w.Body), size.OldText > before.OldText}) {
				return
			}
		}
	}
}

// measure returns the account to whose KeyBytes a record belongs, and its size. Both are zero for other kinds, and for
// a record that does not open.
func (v *View) measure(ref fsm.Ref, r fsm.Record) (account string, size Size) {
	switch ref.Kind {
	case fsm.KindKey, fsm.KindPolicy, fsm.KindAlias, fsm.KindGrant:
	default:
		return "", Size{}
	}
	body, err := recordCodec.open(v.session.barrier, ref, r)
	if err != nil {
		return "", Size{}
	}
	c := cutoffOf(v.state)
	switch body := body.(type) {
	case *kms.Key:
		return body.Scope.Account, c.key(body, 0)
	case *kms.Policy:
		raw, _ := kms.KeyIDBytes(body.KeyID) // An invalid id finds no key.
		if k, err := v.Peek("a key's creation time never changes").Key(body.Scope, raw); err == nil {
			return body.Scope.Account, c.text(&k.Key, textSize(body.Document))
		}
		return body.Scope.Account, Size{All: textSize(body.Document)}
	case *kms.Alias:
		return body.Scope.Account, c.alias(body)
	case *kms.Grant:
		return body.Scope.Account, c.dated(body.Created, textSize(r.Body))
	}
	return "", Size{}
}

// NameOwner makes an account the owner of the tombstones among the writes, so that they displace only that account's
// older ones.
func (v *View) NameOwner(writes []fsm.Write, account string) {
	if account == "" {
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
