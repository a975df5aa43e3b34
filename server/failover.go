package server

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/transport"
)

const (
	eventFailover   = "FailoverSite"
	failoverTimeout = 14 * time.Second // less than the clients' timeout of 15 s
)

// Failover implements sys.Node. The caller needs no identity: the node may be sealed, or unable to confirm one.
func (n *node) Failover(ctx context.Context, who sys.Caller, q *ceremony.FailoverRequest) (
	*ceremony.FailoverAnswer, error) {
	if err := n.audit.Healthy(); err != nil {
		return nil, err
	}
	rec := n.newCallRecord(ctx, who, eventFailover, audit.Pair{Key: "site", Value: kms.Printable(q.Site)},
		audit.Bool("drill", q.Drill), audit.Int("keyShares", int64(len(q.KeyShares))))
	rec.ReadOnly = q.Drill
	a, err := n.failover(ctx, q)
	if err == nil {
		rec.Response = append(audit.Texts("from", a.From, "completeAt", a.CompleteAt.Format(time.RFC3339)),
			audit.Int("lastIndex", int64(a.LastIndex)), audit.List("voters", a.Voters),
			audit.List("leftBehind", a.LeftBehind))
	}
	if err := n.finishRecord(ctx, rec, err); err != nil {
		return nil, err
	}
	return a, nil
}

func (n *node) failover(ctx context.Context, q *ceremony.FailoverRequest) (*ceremony.FailoverAnswer, error) {
	if err := checkSiteName(q.Site); err != nil {
		return nil, err
	}
	if len(q.KeyShares) > seal.MaxShares || len(q.Survivors) > cluster.MaxMembers {
		return nil, kms.Errorf(kms.CodeValidation, "A failover takes at most %d key shares and %d survivors.",
			seal.MaxShares, cluster.MaxMembers)
	}
	if slices.ContainsFunc(q.Survivors, func(name string) bool { return !config.IsName(name) }) {
		return nil, kms.Errorf(kms.CodeValidation, "The survivors must be names of nodes.")
	}
	ctx, cancel := context.WithTimeout(ctx, failoverTimeout)
	defer cancel()
	given, spend, err := n.redeemTicket(ctx, q.KeyShares, ceremony.FailoverTerms(q.Site, q.Drill))
	if err != nil && q.Drill { // Shares that were collected for the failover also allow a look at it, and are kept.
		given, _, err = n.redeemTicket(ctx, q.KeyShares, ceremony.FailoverTerms(q.Site, false))
		spend = func() {}
	}
	if err != nil {
		return nil, err
	}
	a, err := n.cluster.Failover(ctx, &cluster.FailoverRequest{Site: q.Site, Drill: q.Drill, Survivors: q.Survivors},
		func(config []byte) error { return n.proveShares(config, given) })
	if err != nil {
		return nil, failoverError(err)
	}
	spend()
	if risk := kms.FewVotersRisk(len(a.Voters)); risk != "" {
		a.Warnings = append(a.Warnings, risk)
	}
	return (*ceremony.FailoverAnswer)(a), nil
}

func checkSiteName(site string) error {
	if !config.IsName(site) {
		return kms.Errorf(kms.CodeValidation, "Name the site that takes over, as in the setting site of its nodes.")
	}
	return nil
}

func failoverError(err error) error {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return kms.Errorf(kms.CodeUnavailable, "This node is still reading its log; try again.")
	}
	return kmsError(err)
}

func (n *node) decodeSealConfig(body []byte) (seal.Config, error) {
	if len(body) == 0 {
		return seal.Config{}, n.errNoSealConfig()
	}
	return seal.DecodeConfig(body)
}

// proveShares returns an error unless the shares open the given seal configuration.
func (n *node) proveShares(config []byte, given []kms.SensitiveString) error {
	c, err := n.decodeSealConfig(config)
	if err != nil {
		return err
	}
	b, err := c.Open(shareTexts(given), n.cfg.AllowUnlockedMemory)
	if err == nil {
		b.Wipe()
	}
	return err
}

// prepareFailoverSubmission implements prepareSubmission for a failover, which cannot ask a leader for the current set
// of shares.
func (n *node) prepareFailoverSubmission(ctx context.Context, q *ceremony.CollectRequest) (*shareSubmission, error) {
	v, err := n.cluster.LoggedState(ctx)
	if err != nil {
		return nil, failoverError(err)
	}
	rec, _ := v.Get(fsm.KindSealConfig, catalog.SealConfigID)
	set, err := n.decodeSealConfig(rec.Body)
	if err != nil {
		return nil, err
	}
	p, err := validateShares(set, q.KeyShares)
	if err != nil {
		return nil, err
	}
	p.Terms = ceremony.FailoverTerms(q.Site, q.Drill)
	p.Subject += p.Terms.String() // A forgotten drill, or a mistyped site, must not stand in the way in an emergency.
	if err := checkSiteName(q.Site); err != nil {
		return nil, err
	}
	if q.Preview || !n.mayNeedFailover() { // A preview also checks the shares of one who has them all.
		return p, nil
	}
	return p, n.checkNotCollectedElsewhere(ctx, v, p.Subject)
}

// methodCollecting asks a node how many shares it holds for a failover. It needs no level, because a node that does
// not know the call counts as holding none.
const methodCollecting = "site.collecting"

func (n *node) serveCollecting(_ context.Context, p transport.Peer, subject []byte) (int, error) {
	if !n.cluster.IsMember(p) {
		return 0, nil
	}
	return n.collector.Progress(ceremony.KindFailover, string(subject)), nil
}

// checkNotCollectedElsewhere refuses a share if another node of the site has more for the same failover. Without a
// leader no share is passed on, so two collections would wait for each other.
func (n *node) checkNotCollectedElsewhere(ctx context.Context, v *fsm.View, subject string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	own := n.collector.Progress(ceremony.KindFailover, subject)
	asking, ctx := errgroup.WithContext(ctx)
	for name, m := range membership.All(v) {
		if name == n.cfg.Name || m.Site != n.cfg.Site || m.Removed {
			continue
		}
		asking.Go(func() error {
			held, err := rpc.Call[int](ctx, n.transport, name, methodCollecting, []byte(subject))
			if err != nil || held <= own {
				return nil
			}
			return kms.Errorf(kms.CodeConflict, "The shares for this failover are being collected at %s, and yours "+
				"was not counted. Repeat the command with --addr %s", name, m.APIAddr)
		})
	}
	return asking.Wait()
}

// mayNeedFailover reports whether this node has a site and knows no leader. It then collects key shares even while it
// is sealed, but passes them to no other node, because it cannot confirm who is a member.
func (n *node) mayNeedFailover() bool { return n.cfg.Site != "" && n.cluster.Status().LeaderName == "" }
