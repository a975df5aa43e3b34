package membership

import (
	"math"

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
