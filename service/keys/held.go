package keys

import (
	"cmp"
	"slices"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// longestWindow is the longest waiting period of a deletion, in ms.
const longestWindow = 30 * day

// wait is a period, in ms, at whose end key material is destroyed. There is none when until is 0.
type wait struct{ from, until int64 }

func deletionWait(k *kms.Key) wait { return wait{k.Deletion - int64(k.Window)*day, k.Deletion} }

func expiryWait(m *kms.Material) wait { return wait{m.Created, m.Expires} }

// end returns when the material is destroyed, and whether the cluster's record of time allows that by now.
func (w wait) end(c fsm.Clock) (at int64, allowed bool) {
	switch {
	case w.until == 0 || c.Holds(w.from, w.until):
		return w.until, false
	case w.until <= c.Agreed:
		return w.until, true
	}
	return c.End(w.from, w.until), c.Elapsed(w.from, w.until)
}

// isOver reports, on the leader, whether the wait was waited out or a person has agreed to its end.
func (w wait) isOver(r *gate.Request) bool {
	at, allowed := w.end(r.Node.Seen(r.View.State()))
	return allowed && r.LogNow() >= at && r.Node.Due(at)
}

// windowEnd returns the end of a waiting period that begins now. Clocks that are behind for a moment do not shorten
// it; if they stay behind, their return is a gap.
func windowEnd(r *gate.Request, days int32) int64 {
	return max(r.LogNow(), cmp.Or(r.View.State().Clock().Seen, r.View.LogTime())) + int64(days)*day
}

// Held returns what waits for a release at now, the earliest date first: deletions that are held, and deletions and
// expiries whose date has passed without being waited out. It looks at the limit keys that are due first.
func Held(v *catalog.View, c fsm.Clock, now int64, limit int) []ceremony.HeldKey {
	restored := v.Held()
	horizon := now
	if restored || c.Recovered > 0 {
		horizon = max(horizon, max(v.State().RestoredAt(), c.Recovered)+longestWindow)
	}
	for _, g := range c.Gaps {
		horizon = max(horizon, g.To)
	}
	late := func(w wait) bool {
		at, allowed := w.end(c)
		return w.until > 0 && w.until <= now && (restored || !allowed || at > now)
	}
	var all []ceremony.HeldKey
	for _, k := range v.Due(horizon, limit) {
		add := func(what string, w wait) {
			all = append(all, ceremony.HeldKey{ARN: k.ARN, What: what, Date: kms.Time(w.until), Passed: w.until <= now})
		}
		if m := expired(k, late); m != nil {
			add("imported material", expiryWait(m))
		}
		if w := deletionWait(&k.Key); w.until > 0 && (restored || c.Holds(w.from, w.until) || late(w)) {
			add("key", w)
		}
	}
	slices.SortStableFunc(all, func(a, b ceremony.HeldKey) int { return a.Date.Compare(b.Date) })
	return all
}

// guardMaterial refuses a key whose destruction has reached its material, and else guards that it does not meanwhile.
func guardMaterial(r *gate.Request, c *gate.Change, k *catalog.Key) error {
	if !k.Destroying {
		return nil // every first step writes the key's record, which is guarded
	}
	ids := r.View.IDs()
	gone := func(m kms.Material) bool { return !m.Missing && !r.View.Has(ids.Material(m.ID)) }
	if slices.ContainsFunc(k.AllMaterials(), gone) {
		return kms.Errorf(kms.CodeInvalidState, "%s is being destroyed: some of its key material is gone.", k.ARN)
	}
	if live := liveMaterials(r, k); len(live) > 0 {
		c.Guard(r.View.Guard(ids.Material(live[0].ID))) // materials are destroyed in this order
	}
	return nil
}
