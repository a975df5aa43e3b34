package status

import (
	dto "github.com/prometheus/client_model/go"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/limits"
)

// lowMemoryShare is the share of the limit at which the alert LockstepMemoryLow fires.
const lowMemoryShare = 0.8

// judgeStorage warns about a node that is short of memory or inodes, and about full accounts.
func (r *Report) judgeStorage(n *Reported) {
	s, h := n.Sample, n.Health
	used, limit := s.Sum("lockstep_memory_used_bytes"), s.Sum("lockstep_memory_limit_bytes")
	if HasWarning(h, wire.WarningMemoryLow) {
		r.Warn(memoryFull, h.Name)
	} else if limit > 0 && used > limit*lowMemoryShare {
		r.Warn(memoryLow, h.Name, whole(used/1e6), whole(limit/1e6))
	}
	s.Each("lockstep_disk_inodes", func(m *dto.Metric) {
		dir := Label(m, "directory")
		r.JudgeInodes(h.Name, dir, s.Sum("lockstep_disk_free_inodes", "directory", dir), Number(m))
	})
	s.Each("lockstep_account_used_ratio", func(m *dto.Metric) {
		if Number(m) >= limits.KeyBytes.Threshold() {
			r.warnOnce(accountFull.With(Label(m, "account"), Label(m, "limit")))
		}
	})
	if s == nil && HasWarning(h, wire.WarningAccountFull) {
		r.warnOnce(someAccountFull.With())
	}
}

// JudgeInodes gives notice below a tenth, like the alert LockstepInodesLow. A total of 0 means that none are counted.
func (r *Report) JudgeInodes(node, directory string, free, total float64) {
	const few = 1000
	if free < min(few, total/10) {
		r.Warn(inodes, node, whole(free), whole(total), directory)
	} else if free < total/10 {
		r.Warn(inodesNotice, node, whole(free), whole(total), directory)
	}
}
