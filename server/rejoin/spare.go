package rejoin

import (
	"context"
	"slices"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
)

// isSpare reports whether a state that is merged whole has all acknowledged changes of s, unless their logs have
// forked. A spare state that cannot be merged is kept, but does not fail the rejoin.
func isSpare(v *fsm.View, s *state, before []outcome) bool {
	merged := membership.MergedStates(v)
	for _, o := range before {
		merged = append(merged, o.record)
	}
	covers := func(f membership.Former) bool { return isComplete(f) && f.Merged.Covers(s.reach()) }
	return s.offer != nil && slices.ContainsFunc(merged, covers)
}

// reportSpares lists the spare states that are kept, and opens their items. It closes the items of settled states.
func (r *run) reportSpares(ctx context.Context, a *ceremony.RejoinSiteAnswer, outcomes []outcome, commit bool) error {
	for i, s := range r.states {
		switch o := outcomes[i]; {
		case o.problem == "" && commit:
			if _, err := r.remind(ctx, s.record.ID, s.node, ""); err != nil {
				return err
			}
		case o.problem != "" && o.spare:
			if len(a.Merges) == 0 {
				a.Merges = append(a.Merges, ceremony.MergeSnapshotAnswer{Added: []ceremony.Difference{}})
			}
			m := &a.Merges[len(a.Merges)-1]
			m.Left = append(m.Left, ceremony.Difference{What: "node", Name: s.node, How: o.problem})
			if !commit {
				continue
			}
			open, err := r.remind(ctx, s.record.ID, s.node, "is kept, because it may have the only copy of a key or "+
				"secret. For details, start all returning nodes and run '"+sitename.Rejoin(s.record.Site)+"'")
			if err != nil {
				return err
			}
			m.Open = append(m.Open, open...)
		}
	}
	return nil
}
