package status

import (
	"fmt"

	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// approvalsInMetrics returns the counts of the unsealed node with the newest state, or nil if it reports none.
func (r *Report) approvalsInMetrics() *ceremony.ApprovalStatus {
	var best *Reported
	for _, n := range r.Nodes {
		if h := n.Health; h != nil && n.Sample != nil && !h.Sealed && !n.LeftBehind && !IsQuarantined(h) &&
			(best == nil || h.AppliedIndex > best.Health.AppliedIndex) {
			best = n
		}
	}
	const approvers, waiting = "lockstep_approvers", "lockstep_approvals_waiting"
	if best == nil || best.Sample.Sum(approvers) == 0 {
		return nil
	}
	count := func(metric, kind string) int { return int(best.Sample.Sum(metric, "kind", kind)) }
	due := count(waiting, "due_deletion")
	return &ceremony.ApprovalStatus{Required: count(approvers, "required"), Approvers: count(approvers, "configured"),
		Pending: count(waiting, "request"), Held: count(waiting, "deletion") + due, Overdue: due}
}

// JudgeApprovals records the counts, which may be nil, and warns if changes are waiting for approvers.
func (r *Report) JudgeApprovals(a *ceremony.ApprovalStatus) {
	if r.Approvals = a; a == nil || a.Pending+a.Held == 0 {
		return
	}
	held := text.Count(a.Held, "held deletion")
	if a.Overdue > 0 {
		held += fmt.Sprintf(" (%d past due)", a.Overdue)
	}
	r.Warn(approvals, text.Count(a.Pending, "request"), held)
}
