package status

import (
	dto "github.com/prometheus/client_model/go"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/limits"
)

// lowMemoryShare is the share of the limit at which the alert LockstepMemoryLow fires.
const lowMemoryShare = 0.8

// judgeStorage warns about a node that is short of memory, and about full accounts.
func (r *Report) judgeStorage(n *Reported) {
	s, h := n.Sample, n.Health
	used, limit := s.Sum("lockstep_memory_used_bytes"), s.Sum("lockstep_memory_limit_bytes")
	if hasWarning(h, wire.WarningMemoryLow) {
		r.Warn(memoryFull, h.Name)
	} else if limit > 0 && used > limit*lowMemoryShare {
		r.Warn(memoryLow, h.Name, whole(used/1e6), whole(limit/1e6))
	}
	s.Each("lockstep_account_used_ratio", func(m *dto.Metric) {
		if Number(m) >= limits.KeyBytes.Threshold() {
			r.warnOnce(accountFull.With(Label(m, "account"), Label(m, "limit")))
		}
	})
	if s == nil && hasWarning(h, wire.WarningAccountFull) {
		r.warnOnce(someAccountFull.With())
	}
}
