package ceremonies

import (
	"cmp"
	"context"
	"slices"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/server/kmserr"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/merge"
)

// Rejoin brings back a site that was left behind. Collected shares stay until the site is wholly back, so that the
// command can be repeated. They also allow a dry run.
func (n *Node) Rejoin(ctx context.Context, q *ceremony.RejoinSiteRequest, do merge.Func, remind merge.Remind,
	approve gate.Approve) (*ceremony.RejoinSiteAnswer, uint64, error) {
	shares, spend, err := n.redeemTicket(ctx, q.KeyShares, ceremony.RejoinTerms(q.Site, q.GiveUp, q.DryRun))
	if q.DryRun && kms.CodeOf(err) == kms.CodeConflict {
		shares, _, err = n.redeemTicket(ctx, q.KeyShares, ceremony.RejoinTerms(q.Site, q.GiveUp, false))
		spend = func() {}
	}
	if err != nil {
		return nil, 0, err
	}
	redeemed := *q
	redeemed.KeyShares = shares
	a, err := n.Rejoins.Rejoin(ctx, &redeemed, do, remind, approve)
	if err != nil {
		return nil, 0, kmserr.From(err)
	}
	if q.DryRun || a.Done && len(a.Unfinished) == 0 {
		spend()
	}
	if !a.Done {
		return a, 0, nil
	}
	return a, n.FSM.View().Index(), nil
}

// checkRejoinShares accepts the cluster's shares, or those of the site. After a rekey, only the nodes that were left
// behind know the set of shares that opens their state.
func checkRejoinShares(ctx context.Context, s *submission) error {
	if err := s.node.confirm(ctx); err != nil {
		return err
	}
	own, _, err := s.node.SealConfig()
	if err != nil {
		return err
	}
	refusal := s.takeShares(own)
	if refusal != nil && kms.CodeOf(refusal) != kms.CodeShareSuperseded {
		return refusal
	}
	if checkSiteName(s.q.Site) != nil ||
		slices.ContainsFunc(s.q.GiveUp, func(name string) bool { return !config.IsName(name) }) {
		return kms.Errorf(kms.CodeValidation,
			"Specify the site and node names as they appear in the nodes' configuration.")
	}
	sets, err := s.node.Rejoins.ShareSets(ctx, s.q.Site)
	for i := 0; i < len(sets) && refusal != nil; i++ {
		refusal = s.takeShares(sets[i])
	}
	return cmp.Or(refusal, err) // A caller without a valid share learns nothing about the sites.
}
