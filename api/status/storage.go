package status

import (
	"slices"

	dto "github.com/prometheus/client_model/go"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/limits"
)

// lowMemoryShare is the share of the limit at which the alert LockstepMemoryLow fires.
const lowMemoryShare = 0.8

const dataDirMissing = string(wire.WarningDataDirMissing)

const someAccountFull = "an account is full or nearly so: to see which, read the node's log or pass --metrics-token"

// judgeStorage warns about a node that is short of memory, and about full accounts.
func (r *Report) judgeStorage(n *Reported) {
	s, h := n.Sample, n.Health
	used, limit := s.Sum("lockstep_memory_used_bytes"), s.Sum("lockstep_memory_limit_bytes")
	if hasWarning(h, wire.WarningMemoryLow) {
		r.Warn("memory", "%s is short of memory, and refuses to store more data", h.Name)
	} else if limit > 0 && used > limit*lowMemoryShare {
		r.Warn("memory", "%s is short of memory: %.0f of %.0f MB are in use", h.Name, used/1e6, limit/1e6)
	}
	s.Each("lockstep_account_used_ratio", func(m *dto.Metric) {
		if Number(m) >= limits.KeyBytes.Threshold() {
			r.warnAccountFull(Label(m, "account"), Label(m, "limit"))
		}
	})
	if s == nil && hasWarning(h, wire.WarningAccountFull) {
		r.warnOnce("account_full", someAccountFull)
	}
}

func (r *Report) warnAccountFull(account, setting string) {
	r.warnOnce("account_full", "account "+account+" is full or nearly so: limits."+setting)
}

// warnOnce is like Warn, for a problem that every node reports.
func (r *Report) warnOnce(check, text string) {
	if !slices.Contains(r.Warnings, text) {
		r.Warn(check, "%s", text)
	}
}
