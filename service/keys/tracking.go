package keys

import (
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// usesLostUntil returns the latest time at which any key may have had a use that this cluster does not know.
func usesLostUntil(r *gate.Request) int64 {
	state, now := r.View.State(), r.LogNow()
	_, epochStart := state.EpochCount() // A restore, recovery or failover begins an epoch.
	until := max(epochStart, state.RestoredAt(), r.Cluster.LeftBehindUntil(state))
	// Machines that were reverted to a snapshot see only an outage. The leader may not have recorded it yet.
	clock := state.Clock()
	if clock.Seen > 0 {
		clock = clock.Noted(clock.Seen, now)
	}
	for _, g := range clock.Gaps {
		if g.To-g.From > dayMillis && g.To <= now+fsm.ClockSlack { // Later gaps come from a corrected clock.
			until = max(until, g.To)
		}
	}
	return min(until, now)
}

// trackedSince returns the time from which the absence of a recorded use means that k was idle. The parameter lost is
// the result of usesLostUntil.
func trackedSince(r *gate.Request, k *catalog.Key, lost int64) int64 {
	// A merge gives a key that it brings back an empty usage record.
	if u, _, _ := r.View.Usage(k); u != nil && len(u.Operations) == 0 {
		lost = max(lost, r.View.Stamp(r.View.IDs().Usage(k.Scope, k.ID)))
	}
	return max(k.Created, lost)
}
