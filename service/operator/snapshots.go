package operator

import (
	"context"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/gate"
)

func (c controls) saveSnapshot(ctx context.Context, r *gate.Request, q *ceremony.SaveSnapshotRequest) (
	any, uint64, error) {
	if q.PreviousState == "" {
		answer, err := c.cluster.SaveSnapshot(ctx)
		if err != nil {
			return nil, 0, err
		}
		return answer, 0, nil
	}
	answer, err := c.cluster.OpenPrevious(ctx, q.PreviousState)
	if err != nil {
		return nil, 0, err
	}
	return answer, 0, nil
}

func (c controls) stageSnapshot(ctx context.Context, r *gate.Request, q *ceremony.StageSnapshotRequest) (
	any, uint64, error) {
	index, err := c.cluster.StageSnapshot(ctx, q)
	return &kms.Empty{}, index, err
}

func (c controls) restoreSnapshot(ctx context.Context, r *gate.Request, q *ceremony.RestoreSnapshotRequest) (
	any, uint64, error) {
	answer, index, err := c.cluster.RestoreSnapshot(ctx, q, r.UseApproval)
	if err != nil {
		return nil, 0, err
	}
	return answer, index, nil
}

func restoreAudit(_ *gate.Request, a *ceremony.RestoreSnapshotAnswer) []audit.Pair {
	return RestoreAuditFields(a)
}

// RestoreAuditFields returns the audit fields of a restore, such as the age of the restored state and the number of
// revoked permissions that the restore brought back.
func RestoreAuditFields(a *ceremony.RestoreSnapshotAnswer) []audit.Pair {
	all := []audit.Pair{audit.Bool("restored", a.Restored), audit.Int("index", int64(a.Index)),
		audit.Int("keys", int64(a.Keys)),
		audit.Int("unreadable", int64(a.Unreadable)), audit.Int("revived", int64(len(a.Revived)+a.Others)), {Key: "at", Value: audit.Stamp(a.At)}}
	all = append(all, audit.Int("lost", int64(len(a.Lost)+a.OthersLost)))
	return append(all, audit.Texts("previousState", a.PreviousState)...)
}
