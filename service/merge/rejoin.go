package merge

import (
	"context"
	"encoding/hex"
	"slices"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

func (c controls) rejoinSite(ctx context.Context, r *gate.Request, q *ceremony.RejoinSiteRequest) (any, uint64, error) {
	answer, index, err := c.cluster.Rejoin(ctx, q,
		func(from *catalog.View, how *ceremony.MergeSnapshotRequest, record bool,
			beside Siblings) (*ceremony.MergeSnapshotAnswer, error) {
			m := &merger{controls: c, request: r, backup: from, rejoining: how.RepeatRevocations,
				recording: record, beside: beside,
				dryRun: how.DryRun}
			return m.run(ctx, how)
		}, remindFor(r), r.UseApproval)
	if err != nil {
		return nil, 0, err
	}
	return answer, index, nil
}

// remindFor returns a Remind that acts for the caller. A dismissed item stays closed.
func remindFor(caller *gate.Request) Remind {
	return func(ctx context.Context, id, node, how string) (open []ceremony.OpenItem, _ error) {
		r, err := caller.BackgroundForCaller(ctx)
		if err != nil {
			return nil, err
		}
		defer r.Release()
		sum := r.View.IDs().Hash("open item", "saved state", id)
		ref := fsm.Ref{Kind: fsm.KindOpenItem, ID: fsm.ID(hex.EncodeToString(sum[:8]))}
		if how == "" {
			if r.View.Has(ref) {
				_, _, err = closeItem(ctx, r, ref.ID, eventResolveItem, nil)
			}
			return nil, err
		}
		item := &kms.OpenItem{Schema: 1, What: "saved state", Name: "of node " + node, How: how, Created: r.LogNow()}
		_, err = r.Commit(ctx, func() (*gate.Change, error) {
			open = nil
			if isDeleted(r.View, ref) {
				return nil, nil
			}
			if open = append(open, entryOf(ref.ID, item)); r.View.Has(ref) {
				return nil, nil
			}
			c := &gate.Change{Event: eventCompared, BeyondLimit: true, MergedWithShares: true,
				Audit: []*audit.Record{itemEvent(r, eventRecordItem, ref, item)}}
			return c, c.Put(r, ref, item)
		})
		return open, err
	}
}

func auditRejoin(_ *gate.Request, a *ceremony.RejoinSiteAnswer) []audit.Pair {
	var added, repeated, missing int
	for _, m := range a.Merges {
		added += len(m.Added) + m.OthersAdded
		repeated += len(m.Repeated) + m.OthersRepeated
		missing += len(m.Missing)
	}
	all := []audit.Pair{audit.Bool("done", a.Done), audit.Int("added", int64(added)),
		audit.Int("repeated", int64(repeated)), audit.Int("missing", int64(missing)),
		audit.Int("unfinished", int64(len(a.Unfinished)))}
	return audit.AppendList(all, "joined", a.Joined)
}

// noteMerged tells the cluster of a merge that left nothing in a data directory, which ends the reminders of it.
func (c controls) noteMerged(ctx context.Context, r *gate.Request, q *ceremony.MergeSnapshotRequest,
	a *ceremony.MergeSnapshotAnswer) error {
	if !q.Unsigned || len(q.Keys)+len(q.Secrets) > 0 || !a.Merged || a.Incomplete || a.Unreadable > 0 ||
		!q.RepeatRevocations && slices.ContainsFunc(a.Open, func(i ceremony.OpenItem) bool { return i.ID == "" }) {
		return nil
	}
	if err := c.cluster.NoteMerged(ctx, q.Proof); err != nil {
		return errUnfinished(err)
	}
	return nil
}
