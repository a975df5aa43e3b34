package server

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/internal/tick"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/server/rejoin"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/storage"
)

// ErrRestart is wrapped by the error of Run when the node has set its state aside to join the cluster anew. The caller
// then calls New and Run again.
var ErrRestart = errors.New("the node starts again as a new member")

// openRejoins lets the node take part in rejoins, and removes its former states when they expire.
func (s *Server) openRejoins() {
	n := s.node
	n.rejoins = &rejoin.Node{
		Name:      n.cfg.Name,
		Dir:       n.dir,
		FSM:       n.fsm,
		Cluster:   n.cluster,
		Transport: n.transport,
		Logger:    n.log,
		Read:      n.ReadUnsigned,
		Prove:     n.proveShares,
		Record: func(event, member, path string) {
			n.recordEvent(event, audit.Texts("by", member, "path", path)...)
		},
		Restart: func() { s.stop(ErrRestart) },
	}
	n.rejoins.Register()
	s.runInBackground("former states", func(ctx context.Context) {
		for tick.Wait(ctx, 10*time.Minute) {
			if upToDate, _ := n.mayBackUp(); !upToDate {
				continue
			}
			removed, err := n.rejoins.RemoveExpired()
			for _, path := range removed {
				n.recordEvent("FormerStateRemoved", audit.Pair{Key: "path", Value: path})
			}
			if err != nil {
				n.log.Warn("a former state could not be removed", "error", err)
			}
		}
	})
}

// Rejoin implements gate.Cluster. Collected shares stay until the site is wholly back, so that the command can be
// repeated. They also allow a dry run.
func (n *node) Rejoin(ctx context.Context, q *ceremony.RejoinSiteRequest, merge gate.Merge) (
	*ceremony.RejoinSiteAnswer, uint64, error) {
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
	a, err := n.rejoins.Rejoin(ctx, &redeemed, merge)
	if err != nil {
		return nil, 0, kmsError(err)
	}
	if q.DryRun || a.Done && len(a.Unfinished) == 0 {
		spend()
	}
	if !a.Done {
		return a, 0, nil
	}
	return a, n.fsm.View().Index(), nil
}

// prepareRejoinSubmission implements prepareSubmission for a rejoin. After a rekey, only the nodes that were left
// behind know the set of shares that opens their state.
func (n *node) prepareRejoinSubmission(ctx context.Context, q *ceremony.CollectRequest) (*shareSubmission, error) {
	if n.clusterHasNoKeys() {
		return nil, n.errNoSealConfig()
	}
	if err := (gateNode{n.cluster}).Confirm(ctx); err != nil {
		return nil, err
	}
	own, _, err := n.sealConfig()
	if err != nil {
		return nil, err
	}
	p, refusal := validateShares(own, q.KeyShares)
	if refusal != nil && kms.CodeOf(refusal) != kms.CodeShareSuperseded {
		return nil, refusal
	}
	if slices.ContainsFunc(append([]string{q.Site}, q.GiveUp...), func(name string) bool {
		return !config.IsName(name)
	}) {
		return nil, kms.Errorf(kms.CodeValidation, "Name the site and its nodes as in their settings.")
	}
	sets, err := n.rejoins.ShareSets(ctx, q.Site)
	for i := 0; i < len(sets) && refusal != nil; i++ {
		p, refusal = validateShares(sets[i], q.KeyShares)
	}
	if refusal != nil { // A caller without a valid share learns nothing about the sites.
		return nil, refusal
	}
	p.Terms = ceremony.RejoinTerms(q.Site, q.GiveUp, q.Drill)
	p.Subject += p.Terms.String() // Shares that wait for a node must not stand in the way of giving it up.
	return p, err
}

// NoteMerged implements gate.Cluster.
func (n *node) NoteMerged(ctx context.Context, proof []byte) error {
	m, err := archive.ManifestOf(proof)
	if err != nil {
		return err
	}
	return kmsError(n.rejoins.NoteMerged(ctx, m))
}

// MergedUpTo implements gate.Cluster.
func (n *node) MergedUpTo(epoch uint64) uint64 { return n.rejoins.MergedUpTo(epoch) }

// OpenPrevious implements gate.Cluster, for former states as well as those from before a restore.
func (n *node) OpenPrevious(ctx context.Context, file string) (*ceremony.SnapshotAnswer, error) {
	if id, ok := storage.AsideID(file); ok {
		return n.rejoins.OpenFormer(ctx, id)
	}
	return n.Keeper.OpenPrevious(file)
}

// Copies implements gate.Cluster.
func (n *node) Copies() ceremony.Copies {
	c := n.Keeper.Copies()
	var err error
	if c.Former, err = n.rejoins.FormerStates(); err != nil {
		n.log.Warn("the former states of this node cannot be listed", "error", err)
		c.Trouble = true
	}
	return c
}
