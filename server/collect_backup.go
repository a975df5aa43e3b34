package server

import (
	"context"

	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// RestoreSnapshot implements gate.Cluster. It wraps Keeper.RestoreSnapshot. In place of the key shares, it also accepts
// a ticket, a token that stands in for shares collected earlier.
func (n *node) RestoreSnapshot(ctx context.Context, q *ceremony.RestoreSnapshotRequest) (
	*ceremony.RestoreSnapshotAnswer, uint64, error) {
	shares, spend, err := n.redeemBackupTicket(ctx, q.KeyShares,
		ceremony.CollectRequest{Ceremony: ceremony.KindRestore, Proof: q.Proof, Drill: q.Drill})
	if err != nil {
		return nil, 0, err
	}
	redeemed := *q
	redeemed.KeyShares = shares
	answer, index, err := n.Keeper.RestoreSnapshot(ctx, &redeemed)
	// Invalidate the ticket only after a restore or a trial run. In all other cases the caller may repeat the request
	// with the same ticket, for example to confirm the restore.
	if err == nil && (answer.Restored || q.Drill) {
		spend()
	}
	return answer, index, err
}

// ReadStaged implements gate.Cluster. It wraps Keeper.ReadStaged. In place of the key shares, it also accepts a ticket,
// a token that stands in for shares collected earlier.
func (n *node) ReadStaged(ctx context.Context, q *ceremony.MergeSnapshotRequest,
	read func(*catalog.View) (keep bool, err error)) (uint64, error) {
	shares, spend, err := n.redeemBackupTicket(ctx, q.KeyShares, ceremony.CollectRequest{
		Ceremony: ceremony.KindMerge, Proof: q.Proof, Drill: q.DryRun, Keys: q.Keys, Secrets: q.Secrets,
		RepeatRevocations: q.RepeatRevocations})
	if err != nil {
		return 0, err
	}
	redeemed := *q
	redeemed.KeyShares = shares
	return n.Keeper.ReadStaged(ctx, &redeemed, func(backup *catalog.View) (keep bool, err error) {
		if keep, err = read(backup); err == nil && !keep {
			spend()
		}
		return keep, err
	})
}
