package status

import (
	"slices"

	dto "github.com/prometheus/client_model/go"

	"github.com/lockstep-kms/lockstep/api/wire"
)

// These are the shares of a limit at which the alerts LockstepMemoryLow and LockstepAccountFull fire.
const (
	lowMemoryShare   = 0.8
	fullAccountShare = 0.95
)

// judgeStorage warns about a node that is short of memory, and about full accounts.
func (r *Report) judgeStorage(n *Reported) {
	s, h := n.Sample, n.Health
	used, limit := s.Sum("lockstep_memory_used_bytes"), s.Sum("lockstep_memory_limit_bytes")
	if hasWarning(h, wire.WarningMemoryLow) {
		r.Warn("memory", "%s is short of memory, and refuses to store more", h.Name)
	} else if limit > 0 && used > limit*lowMemoryShare {
		r.Warn("memory", "%s is short of memory: %.0f of %.0f MB are in use", h.Name, used/1e6, limit/1e6)
	}
	s.Each("lockstep_account_used_ratio", func(m *dto.Metric) {
		if Number(m) >= fullAccountShare {
			r.warnOnce("account_full",
				"account "+Label(m, "account")+" is full or nearly so: limits."+Label(m, "limit"))
		}
	})
	if s == nil && hasWarning(h, wire.WarningAccountFull) {
		r.warnOnce("account_full", "an account is full or nearly so: the log names it, and so does --metrics-token")
	}
}

// warnOnce is like Warn, for a problem that every node reports.
func (r *Report) warnOnce(check, text string) {
	if !slices.Contains(r.Warnings, text) {
		r.Warn(check, "%s", text)
	}
}
