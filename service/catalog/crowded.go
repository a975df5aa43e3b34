package catalog

import (
	"cmp"
	"iter"
	"math"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
)

// Keys, secrets and identities are too many to scan for the fullest. The catalog therefore keeps an index of those that
// use at least half of a limit, and updates it with each record.

func fullerFirst(a, b limits.Use) bool {
	return cmp.Or(cmp.Compare(a.Limit.Name, b.Limit.Name), cmp.Compare(b.Ratio(), a.Ratio()),
		cmp.Compare(a.Scope.Account, b.Scope.Account), cmp.Compare(a.Scope.Region, b.Scope.Region),
		cmp.Compare(a.Holder, b.Holder)) < 0
}

func isCrowded(u limits.Use) bool { return 2*u.Used >= u.Max }

// Crowded yields the keys, secrets, identities or policies that use at least half of a limit, fullest first.
func (v *View) Crowded(l *limits.Limit) iter.Seq[limits.Use] {
	v.ReadUnguarded("the fullest holders of a limit")
	return func(yield func(limits.Use) bool) {
		v.crowded.Ascend(limits.Use{Limit: l, Used: math.MaxInt64}, func(u limits.Use) bool {
			return u.Limit == l && yield(u)
		})
	}
}

// measureRecord replaces the entries of a record.
func (b *builder) measureRecord(f *loadedRecord) {
	for _, u := range b.uses[f.ref] {
		b.crowded.Delete(u)
	}
	delete(b.uses, f.ref)
	if f.err != nil || f.record.Deleted {
		return
	}
	switch r := f.body.(type) {
	case *kms.Key:
		b.addUses(f.ref, r.Scope, "key", r.ID, limits.OfKey(r)...)
	case *kms.Secret:
		b.addUses(f.ref, r.Scope, "secret", r.Name, limits.OfSecret(r)...)
	case *kms.Identity:
		b.addUses(f.ref, kms.Scope{Account: r.Account}, strings.ToLower(r.Type), r.Name, limits.OfIdentity(r)...)
	case *kms.ManagedPolicy:
		b.addUses(f.ref, kms.Scope{Account: r.Account}, "policy", r.Name, limits.PolicyVersions.Use(len(r.Versions)))
	}
}

func (b *builder) addUses(ref fsm.Ref, s kms.Scope, noun, name string, uses ...limits.Use) {
	for _, u := range uses {
		if isCrowded(u) {
			u.Scope, u.Holder = s, noun+" "+name
			b.crowded.Set(u)
			b.uses[ref] = append(b.uses[ref], u)
		}
	}
}

// recount replaces the entry of a key whose number of aliases or grants has just changed to count.
func (b *builder) recount(l *limits.Limit, s kms.Scope, keyID string, count, change int) {
	if !isCrowded(l.Use(count + 1)) {
		return
	}
	u := l.Use(count - change)
	u.Scope, u.Holder = s, "key "+keyID
	b.crowded.Delete(u)
	if u.Used = int64(count); isCrowded(u) {
		b.crowded.Set(u)
	}
}

func (b *builder) countAlias(r *region, a *Alias, change int) {
	count := 0
	r.byTarget.Ascend(targetPivot(a.Target, ""), func(item targetItem) bool {
		if item.alias.Target == a.Target {
			count++
		}
		return item.alias.Target == a.Target
	})
	b.recount(limits.Aliases, r.scope, a.KeyID, count, change)
}

type regionalKey struct {
	region *region
	raw    [16]byte
}

func (b *builder) countGrant(r *region, g *Grant, change int) {
	key := regionalKey{r, g.KeyRaw}
	if b.grantCounts[key] += change; b.grantCounts[key] == 0 {
		delete(b.grantCounts, key)
	}
	b.recount(limits.Grants, r.scope, g.KeyID, b.grantCounts[key], change)
}
