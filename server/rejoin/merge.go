package rejoin

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/merge"
	"github.com/lockstep-kms/lockstep/transport"
)

// outcome is what a pass has decided about a state.
type outcome struct {
	record membership.Former
	// stays is true if the state's revocations are not here. Its node then stays out, where status keeps showing it.
	stays   bool
	problem string // why the state is not settled, or ""
	spare   bool   // see isSpare
}

// mergeStates merges the states, the furthest first, and returns an outcome for each. Whatever can be read is merged,
// so only the rest is ever given up.
func (r *run) mergeStates(ctx context.Context, a *ceremony.RejoinSiteAnswer, commit bool) (all []outcome, err error) {
	if err := r.proveShares(); err != nil {
		return nil, err
	}
	r.withViews(ctx, r.known(), func() { all, err = r.mergeViews(ctx, a, commit) })
	return all, err
}

func (r *run) mergeViews(ctx context.Context, a *ceremony.RejoinSiteAnswer, commit bool) ([]outcome, error) {
	v := r.FSM.View()
	var all []outcome
	for i := 0; i < len(r.states); i++ { // A merge may find further states.
		s := r.states[i]
		o := outcome{record: s.record.MergedInto(v, s.reach())}
		beside, awaited := r.siblings(v, s, all)
		spare := isSpare(v, s, all)
		switch {
		case !s.isOpen():
			all = append(all, outcome{record: s.record})
			continue
		case s.offer == nil:
			o = outcome{stays: true, problem: s.whyUnread()}
		case len(s.offer.SealConfig) == 0 || (isComplete(s.record) && s.record.Merged == s.reach()):
		case s.view == nil && s.unread == nil:
			o = outcome{record: s.unmerged(), stays: !spare,
				problem: "needs its own set of key shares, because one site was rekeyed: run this again with those " +
					"shares. Only if they are permanently lost, add --give-up " + s.node}
		case s.view == nil && !spare && !beside.Covered:
			return nil, s.unread
		case s.view == nil:
			o = outcome{record: s.unmerged(), problem: "is not merged. " + kms.AsError(s.unread).Message}
		case awaited != nil && awaited.view == nil && !r.givesUp(s):
			o = outcome{record: s.unmerged(), stays: !spare && !beside.Covered,
				problem: "is not merged before node " + awaited.node + " is. Then run this again"}
		default:
			var err error
			if o.problem, err = r.mergeState(ctx, a, s, beside, commit); err != nil {
				return nil, err
			}
			if o.problem == "" && awaited != nil {
				o.problem = fmt.Sprintf("has no unmerged changes beyond those in the log of %s, but may also hold "+
					"that node's unmerged data. Merge that data and run this again, or add --give-up %s",
					awaited.node, s.node)
			}
		}
		if o.problem != "" && r.givesUp(s) {
			o = outcome{record: s.record.MergedInto(v, o.record.Merged)}
			o.record.GivenUp = true
		}
		if o.problem == "" {
			o.record.Settled = r.Cluster.Clock()
			if s.uncompared {
				o.record.Settled = s.record.Settled // The date of its removal was announced.
			}
			o.record.Compared = !o.record.GivenUp
		}
		o.spare = spare
		all = append(all, o)
	}
	return all, nil
}

// unmerged returns the entry of a state that this run cannot merge. It remembers an earlier partial merge.
func (s *state) unmerged() membership.Former {
	if s.record.Settled == 0 {
		return s.record
	}
	return s.record.Unsettled()
}

func isMergedWhole(f membership.Former) bool { return f.Settled != 0 && !f.GivenUp }

// isComplete reports whether a state was merged whole, with open items. Merges below level 5 stored none.
func isComplete(f membership.Former) bool { return isMergedWhole(f) && f.Compared }

// covering returns the entries, of any site, for which an earlier rejoin has merged at least as much as s has.
// An incomplete one counts even if s has a longer tail, because it may not be at hand to show what it has revoked.
func covering(v *fsm.View, s *state) (all []membership.Former) {
	for _, record := range membership.All(v) {
		all = append(all, record.FormerStates(v)...)
	}
	return slices.DeleteFunc(all, func(f membership.Former) bool {
		return !s.follows(f) || isMergedWhole(f) && !f.Merged.Covers(s.reach())
	})
}

// proveShares returns an error unless the shares open the cluster or one of the former states.
func (r *run) proveShares() error {
	err := r.Prove(cluster.SealConfigOf(r.FSM.View()), r.request.KeyShares)
	for _, s := range r.states {
		if kms.CodeOf(err) == kms.CodeShareSuperseded && s.offer != nil && len(s.offer.SealConfig) > 0 {
			err = r.Prove(s.offer.SealConfig, r.request.KeyShares)
		}
	}
	return err
}

// mergeState merges a state, and says what remains of it. Revocations are repeated only the first time, because the
// operator may have undone them since.
func (r *run) mergeState(ctx context.Context, a *ceremony.RejoinSiteAnswer, s *state, beside merge.Siblings,
	commit bool) (problem string, err error) {
	v := r.FSM.View()
	q := &ceremony.MergeSnapshotRequest{Yes: commit, DryRun: !commit,
		RepeatRevocations: !beside.Covered && !beside.Unread && len(covering(v, s)) == 0}
	m, err := r.merge(s.view, q, true, beside)
	if err != nil {
		return "", err
	}
	if !beside.Covered || len(m.Added)+len(m.Left)+len(m.Missing)+len(m.Open)+m.Unreadable > 0 {
		a.Merges = append(a.Merges, *m)
	}
	switch {
	case m.Incomplete || m.Unreadable > 0:
		problem = fmt.Sprintf("has keys or secrets that are not merged. Once the node has joined, pass the names "+
			"of those that you need to 'lockstep operator snapshot merge %s', and run this again; --give-up %s "+
			"abandons the rest",
			s.offer.Path, s.node)
	case !beside.Covered && s.view.State().DeletionsHeld() && s.view.RestoreEpoch() != v.RestoreEpoch():
		problem = fmt.Sprintf("was restored from a backup. Once its site is unsealed, merge the state from "+
			"before the restore, which 'lockstep operator destruction status' lists. Then add --give-up %s", s.node)
	}
	return problem, r.noteStrangers(ctx, s, beside, commit)
}

// noteStrangers adds the nodes that only the old site knows. One of them may have its furthest log.
func (r *run) noteStrangers(ctx context.Context, s *state, beside merge.Siblings, commit bool) error {
	v := r.FSM.View()
	for name, there := range membership.All(s.view.State()) {
		if slices.ContainsFunc(beside.Ahead, func(other *catalog.View) bool {
			_, _, known := membership.Find(other.State(), name)
			return known
		}) {
			continue
		}
		here, _, _ := membership.Find(v, name)
		if host, _ := findFormer(v, there.NodeID); host != "" || here.NodeID != "" || there.NodeID == "" ||
			there.Removed || !transport.ValidName(name) {
			continue
		}
		f := membership.Former{ID: there.NodeID, Site: s.record.Site, Name: name}
		stranger := &state{node: name, host: s.host, record: f}
		if !slices.ContainsFunc(r.states, func(t *state) bool { return t.record.ID == f.ID }) {
			r.states = append(r.states, stranger)
		}
		if commit {
			if err := r.store(ctx, stranger, f); err != nil {
				return err
			}
		}
	}
	return nil
}

// recall lists again what an earlier run has left to the operator, who may never have seen that run's response. It
// changes nothing, because a revocation that is missing now may have been undone on purpose.
func (r *run) recall(ctx context.Context, a *ceremony.RejoinSiteAnswer) error {
	s := r.states[0]
	if len(a.Merges) > 0 || s.offer == nil || r.Prove(s.offer.SealConfig, r.request.KeyShares) != nil {
		return nil
	}
	if slices.ContainsFunc(covering(r.FSM.View(), s), func(f membership.Former) bool { return f.Merged != s.reach() }) {
		return nil
	}
	return r.read(ctx, s, func(from *catalog.View) error {
		m, err := r.merge(from, &ceremony.MergeSnapshotRequest{DryRun: true}, false, merge.Siblings{})
		if err == nil {
			if s.record.Compared { // A difference without an item is a change that was undone here.
				m.Open = slices.DeleteFunc(m.Open, func(item ceremony.OpenItem) bool { return item.ID == "" })
			}
			a.Merges = append(a.Merges, ceremony.MergeSnapshotAnswer{Merged: true, ClusterID: m.ClusterID, At: m.At,
				Added: []ceremony.Difference{}, Left: m.Left, OthersLeft: m.OthersLeft, Missing: m.Missing,
				Open: m.Open, OthersOpen: m.OthersOpen})
		}
		return err
	})
}
