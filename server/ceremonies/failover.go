package ceremonies

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/server/kmserr"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

const failoverTimeout = 14 * time.Second // less than the clients' timeout of 15 s

// Failover makes a site take over from a leader that is lost, or only tries that. It calls begin once the shares are
// proved.
func (n *Node) Failover(ctx context.Context, q *ceremony.FailoverRequest, begin func() error) (
	*ceremony.FailoverAnswer, error) {
	if err := checkSiteName(q.Site); err != nil {
		return nil, err
	}
	if len(q.KeyShares) > seal.MaxShares || len(q.Survivors) > cluster.MaxMembers {
		return nil, kms.Errorf(kms.CodeValidation, "A failover accepts at most %d key shares and %d surviving nodes.",
			seal.MaxShares, cluster.MaxMembers)
	}
	if slices.ContainsFunc(q.Survivors, func(name string) bool { return !config.IsName(name) }) {
		return nil, kms.Errorf(kms.CodeValidation, "The surviving nodes must be specified by name.")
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
	site := sitename.Stored(q.Site)
	a, err := n.Cluster.Failover(ctx, &cluster.FailoverRequest{Site: site, Drill: q.Drill, Survivors: q.Survivors},
		func(config []byte) error {
			if err := n.ProveShares(config, given); err != nil {
				return err
			}
			return begin()
		})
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
	if site != sitename.None && !config.IsName(site) {
		return kms.Errorf(kms.CodeValidation,
			"Specify the site to fail over to. Use the value of its nodes' 'site' setting, or '-' if they have "+
				"no site.")
	}
	return nil
}

func failoverError(err error) error {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return kms.Errorf(kms.CodeUnavailable, "This node is still reading its log; try again.")
	}
	return kmserr.From(err)
}

func (n *Node) decodeSealConfig(body []byte) (seal.Config, error) {
	if len(body) == 0 {
		return seal.Config{}, n.ErrNoSealConfig()
	}
	return seal.DecodeConfig(body)
}

// ProveShares returns an error unless the shares open the given seal configuration.
func (n *Node) ProveShares(config []byte, given []kms.SensitiveString) error {
	c, err := n.decodeSealConfig(config)
	if err != nil {
		return err
	}
	b, err := c.Open(shareTexts(given), n.Config.AllowUnlockedMemory)
	if err == nil {
		b.Wipe()
	}
	return err
}

// checkLoggedShares accepts the shares of the newest set in this node's log, because a failover cannot ask a leader.
func checkLoggedShares(ctx context.Context, s *submission) (err error) {
	if s.logged, err = s.node.Cluster.LoggedState(ctx); err != nil {
		return failoverError(err)
	}
	rec, _ := s.logged.Get(fsm.KindSealConfig, catalog.SealConfigID)
	set, err := s.node.decodeSealConfig(rec.Body)
	if err != nil {
		return err
	}
	return s.takeShares(set)
}

// methodCollecting asks a node how many shares it holds for a failover. It needs no level, because a node that does
// not know the call counts as holding none.
const methodCollecting = "site.collecting"

func (n *Node) serveCollecting(_ context.Context, subject []byte) (int, error) {
	return n.collector.Progress(ceremony.KindFailover, string(subject)), nil
}

// checkNotCollectedElsewhere refuses a share if another node of the site has more for the same failover. Without a
// leader no share is passed on, so two collections would wait for each other.
func checkNotCollectedElsewhere(ctx context.Context, s *submission) error {
	n := s.node
	if s.q.Preview || !n.MayNeedFailover() { // A preview also checks the shares of one who has them all.
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	own := n.collector.Progress(ceremony.KindFailover, s.Subject)
	asking, ctx := errgroup.WithContext(ctx)
	for name, m := range membership.All(s.logged) {
		if name == n.Config.Name || m.Site != n.Config.Site || m.Removed {
			continue
		}
		asking.Go(func() error {
			held, err := rpc.Call[int](ctx, n.Transport, name, methodCollecting, []byte(s.Subject))
			if err != nil || held <= own {
				return nil
			}
			return kms.Errorf(kms.CodeConflict, "The shares for this failover are being collected at node %s, and "+
				"your share was not counted. Repeat the command with --addr %s", name, m.APIAddr)
		})
	}
	return asking.Wait()
}

// MayNeedFailover reports whether this node knows no leader. It then collects key shares even while it
// is sealed, but passes them to no other node, because it cannot confirm who is a member.
func (n *Node) MayNeedFailover() bool {
	return n.Cluster.Status().LeaderName == ""
}
