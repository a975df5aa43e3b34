package membership

import (
	"math"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
)

// LeftBehindUntil returns the time, in Unix ms, by which all nodes that were left behind had been fenced, removed or
// replaced. It is 0 if there were none, and math.MaxInt64 while one may still serve.
func LeftBehindUntil(v *fsm.View) (until int64) {
	for name, n := range All(v) {
		if n.LeftBehind {
			if !n.Fenced && !n.Removed {
				return math.MaxInt64
			}
			record, _ := v.Get(fsm.KindNode, fsm.ID(name))
			until = max(until, record.Stamp)
		}
		for _, old := range n.Retired {
			if old.LeftBehind {
				until = max(until, old.At)
			}
		}
	}
	return until
}

// FormerUntil returns, by name, the time in Unix ms until which each node that was removed, replaced or left behind may
// serve or have served. It is math.MaxInt64 if there is no limit. The function returns the longest revocation_bound
// that a lease can have had at a time.
func FormerUntil(v *fsm.View, boundAt func(int64) time.Duration) map[string]int64 {
	all := map[string]int64{}
	for name, n := range All(v) {
		record, _ := v.Get(fsm.KindNode, fsm.ID(name))
		add := func(left int64, site string, fenced bool) {
			until := leaseEnd(v, left, max(boundAt(left), LongestSiteBound(v, "", left),
				LongestSiteBound(v, site, left)))
			if fenced { // It had stopped by the last write of its record.
				until = min(until, record.Stamp)
			}
			all[name] = max(all[name], until)
		}

		if n.Removed {
			add(record.Stamp, n.Site, n.Fenced)
		} else if n.LeftBehind && !n.Fenced {
			all[name] = math.MaxInt64
		}
		for _, old := range n.Retired {
			add(old.At, old.Site, old.Fenced)
		}
	}
	return all
}
