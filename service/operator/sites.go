package operator

import (
	"context"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

func (c controls) bindSiteHandlers(t *gate.Table) {
	t.Parsers["SiteBound"] = gate.StringParser(parseSiteBound)
	t.Handlers[kms.OpListSites] = gate.Admin(nil, listSites, gate.WhileCutOff)
	t.Handlers[kms.OpSetSiteBound] = gate.Admin(nil, c.setSiteBound)
	t.Handlers[kms.OpSwitchoverSite] = gate.Admin(nil, c.switchoverSite)
}

func parseSiteBound(r *gate.Request, member, value string) error {
	r.Note(member, kms.Printable(value))
	_, err := kms.ParseSiteBound(value)
	return err
}

func listSites(ctx context.Context, r *gate.Request, _ *kms.Empty) (any, uint64, error) {
	return r.Cluster.Sites(ctx), 0, nil
}

func (c controls) setSiteBound(ctx context.Context, r *gate.Request, q *kms.SetSiteBoundRequest) (any, uint64, error) {
	bound, err := kms.ParseSiteBound(q.Bound)
	if err != nil {
		return nil, 0, err
	}
	return changeSites(ctx, r, func() (uint64, error) { return c.cluster.SetSiteBound(ctx, q.Site, bound) })
}

func (c controls) switchoverSite(ctx context.Context, r *gate.Request, q *kms.SwitchoverSiteRequest) (
	any, uint64, error) {
	r.NoteTrue("yes", q.Yes)
	return changeSites(ctx, r, func() (uint64, error) {
		if err := checkVotersRemain(ctx, r, q); err != nil {
			return 0, err
		}
		return c.cluster.Switchover(ctx, q.Site)
	})
}

// checkVotersRemain refuses a switchover that would bring the cluster below three voters, unless the caller agrees.
// The leader refuses a larger site unless three of its nodes are ready.
func checkVotersRemain(ctx context.Context, r *gate.Request, q *kms.SwitchoverSiteRequest) error {
	members, err := r.Cluster.Members(ctx)
	if err != nil {
		return err
	}
	var before, after int
	for _, m := range members {
		if m.Voter {
			before++
		}
		if m.Site == q.Site {
			after++
		}
	}
	risk := kms.FewVotersRisk(after)
	if q.Yes || before < kms.SafeVoters || risk == "" {
		return nil
	}
	e := kms.Errorf(kms.CodeConflict, "Site %s has too few members to replace the %d voters: %s. This change "+
		"requires confirmation. To move only the leadership, run "+
		"'lockstep operator transfer-leader NAME'.", q.Site, before, risk)
	e.Reason = kms.ReasonFewVoters
	return e
}

// changeSites makes a change, and describes the sites after it.
func changeSites(ctx context.Context, r *gate.Request, change func() (index uint64, err error)) (any, uint64, error) {
	index, err := change()
	if err != nil {
		return nil, 0, err
	}
	return r.Cluster.Sites(ctx), index, nil
}

// checkSitesPresent refuses to finish a rekey while a site is away that is kept for a failover. That site would need
// the old shares to take over, and their holders destroy them after a rekey.
func checkSitesPresent(r *gate.Request) error {
	if r.Sites().Count() < 2 {
		return nil
	}
	for _, s := range r.Cluster.Sites(r.Ctx).Sites {
		unheard := s.BehindEntries < 0 // A new leader counts no site as away at first.
		if len(s.Nodes) > 0 && s.Voters == 0 && (s.Away || unheard) {
			return kms.Errorf(kms.CodeConflict, "Site %s is unreachable. It would miss the rekey, so a failover to "+
				"it would still need the old key shares. Nothing was changed. Finish the rekey when the site is "+
				"back, or remove its nodes if they are permanently lost.", s.Name)
		}
	}
	return nil
}

// unmergedSites returns the sites with a state that was left behind, which only the shares from before a rekey open.
func unmergedSites(r *gate.Request) (names []string) {
	for _, s := range r.Cluster.Sites(r.Ctx).Sites {
		if len(s.Unmerged)+len(s.LeftBehind) > 0 {
			names = append(names, s.Name)
		}
	}
	return names
}
