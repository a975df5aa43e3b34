package status

import (
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// The reminder needs both a count and a share, so that neither a quiet node nor a busy one gets it for a few refusals.
const (
	throttledMinutes = 5
	throttledCount   = 100
	throttledShare   = 0.05
)

func (r *Report) judgeThrottling(node string, minutes map[int64]*callCounts, now time.Time) {
	var sum callCounts
	for minute, c := range minutes {
		if minute >= now.Unix()/60-throttledMinutes {
			sum.add(c)
		}
	}

	if sum.Throttled >= max(throttledCount, throttledShare*sum.All) {
		r.Warn(throttled, node, whole(sum.Throttled), whole(sum.All), whole(100*sum.Throttled/sum.All),
			throttledMinutes)
	}
}

// CollectThrottling takes the reminders about throttled requests from the cluster status. A node's metrics cannot tell
// whether its refusals are recent.
func (r *Report) CollectThrottling(a *kms.ClusterStatusAnswer) {
	for _, f := range collected(a) {
		if f.is(throttled) {
			r.warnOnce(f)
		}
	}
}
