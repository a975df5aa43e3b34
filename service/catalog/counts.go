package catalog

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"sync/atomic"

	"github.com/lockstep-kms/lockstep/kms"
)

// maxCounts limits the number of counters in a key's usage record. Each node starts a new counter for each day and
// after each unseal, and the limit allows for ten counters a day. The oldest counters beyond the limit are dropped.
const maxCounts = 10 * kms.CountedDays

// dayCounts counts the uses of one key on this node, without a lock.
type dayCounts struct {
	days atomic.Pointer[[]*dayCount] // most recently started day first; the slice is replaced, never modified
}

type dayCount struct {
	day     int32
	counter uint32
	uses    atomic.Int64
}

func (d *dayCounts) add(day int32) {
	for {
		var days []*dayCount
		old := d.days.Load()
		if old != nil {
			days = *old
		}
		for _, c := range days {
			if c.day == day {
				c.uses.Add(1)
				return
			}
		}
		more := append([]*dayCount{{day: day, counter: rand.Uint32()}}, days[:min(len(days), kms.CountedDays-1)]...)
		d.days.CompareAndSwap(old, &more)
	}
}

// UseCounts returns how often this node has used the key since the node was unsealed, latest day first.
func (k *Key) UseCounts() (all []kms.UseCount) {
	u := k.handles.use.Load()
	if u == nil || u.days.days.Load() == nil {
		return nil
	}
	for _, c := range *u.days.days.Load() {
		all = append(all, kms.UseCount{Day: c.day, Counter: c.counter, Uses: c.uses.Load()})
	}
	return mergeCounts(all, nil)
}

// mergeCounts merges two lists, keeping the highest value reported for each counter. The latest day comes first.
func mergeCounts(a, b []kms.UseCount) []kms.UseCount {
	all := slices.Concat(a, b)
	slices.SortFunc(all, func(x, y kms.UseCount) int {
		return cmp.Or(cmp.Compare(y.Day, x.Day), cmp.Compare(x.Counter, y.Counter), cmp.Compare(y.Uses, x.Uses))
	})
	all = slices.CompactFunc(all, func(x, y kms.UseCount) bool { return x.Day == y.Day && x.Counter == y.Counter })
	return all[:min(len(all), maxCounts)]
}
