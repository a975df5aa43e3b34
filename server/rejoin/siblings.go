package rejoin

import (
	"context"
	"slices"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/merge"
)

func (r *run) known() []*state { return slices.Concat(r.states, r.elsewhere) }

func (r *run) merges(epoch uint64) bool {
	return slices.ContainsFunc(r.states, func(s *state) bool { return s.isOpen() && s.reach().Epoch == epoch })
}

// askOtherSites finds the states that rejoins of other sites have merged from the same epochs.
func (r *run) askOtherSites(ctx context.Context) {
	v := r.FSM.View()
	related := func(f membership.Former) bool { return isMergedWhole(f) && r.merges(f.Merged.Epoch) }
	for name, record := range membership.All(v) {
		asked := slices.ContainsFunc(r.states, func(s *state) bool { return s.host == name })
		if !asked && slices.ContainsFunc(record.FormerStates(v), related) {
			r.elsewhere = append(r.elsewhere, r.ask(ctx, v, record, record.Site)...)
		}
	}
}

// withViews calls use while those of the states are decrypted whose epoch has something to merge.
func (r *run) withViews(ctx context.Context, states []*state, use func()) {
	if len(states) == 0 {
		use()
		return
	}
	s := states[0]
	next := func(view *catalog.View) error {
		s.view = view
		r.withViews(ctx, states[1:], use)
		s.view, s.unread = nil, nil
		return nil
	}
	if s.offer != nil && r.merges(s.reach().Epoch) && len(s.offer.SealConfig) > 0 &&
		r.Prove(s.offer.SealConfig, r.request.KeyShares) == nil {
		if s.unread = r.read(ctx, s, next); s.unread == nil {
			return
		}
		r.Logger.WarnContext(ctx, "a rejoin cannot read a saved state", "error", s.unread)
	}
	_ = next(nil) // It returns no error.
}

// follows reports whether what was merged of f is from the epoch of s, and at least as far in Raft's order.
func (s *state) follows(f membership.Former) bool {
	return f.Merged.Epoch == s.reach().Epoch && f.Merged.Compare(s.reach()) >= 0
}

// siblings relates s to the other states of its epoch, given the outcomes of the states before it. awaited is the first
// of those that is not merged whole, or nil.
func (r *run) siblings(v *fsm.View, s *state, before []outcome) (beside merge.Siblings, awaited *state) {
	var ahead, read []membership.Reach
	precedes := func(f membership.Former) bool { return isComplete(f) && s.follows(f) }
	for _, f := range membership.MergedStates(v) {
		if precedes(f) {
			ahead = append(ahead, f.Merged)
		}
	}
	for i, t := range r.known() {
		if t == s || t.reach().Epoch != s.reach().Epoch {
			continue
		}
		justBefore := i < len(before) && t.isOpen()
		if justBefore {
			ahead = append(ahead, t.reach())
			if awaited == nil && !isMergedWhole(before[i].record) {
				awaited = t
			}
		}
		switch {
		case t.view == nil:
		case justBefore || precedes(t.record):
			beside.Ahead, read = append(beside.Ahead, t.view), append(read, t.reach())
		default:
			beside.Behind = append(beside.Behind, t.view)
		}
	}
	for _, reach := range ahead {
		beside.Covered = beside.Covered || reach.Covers(s.reach())
		beside.Unread = beside.Unread || !slices.Contains(read, reach)
	}
	return beside, awaited
}
