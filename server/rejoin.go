package server

import (
	"context"
	"errors"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/internal/tick"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/kmserr"
	"github.com/lockstep-kms/lockstep/server/rejoin"
	"github.com/lockstep-kms/lockstep/storage"
)

// ErrRestart is wrapped by the error of Run when the node has set its state aside to join the cluster anew. The caller
// then calls New and Run again.
var ErrRestart = errors.New("the node is restarting as a new member")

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
		Budgets:   n.budgets,
		Prove:     n.ceremonies.ProveShares,
		Record: func(event, member, path string) {
			n.recordEvent(event, audit.Texts("by", member, "path", path)...)
		},
		Restart: func() { s.stop(ErrRestart) },
	}
	n.rejoins.Register()
	s.closeOnShutdown("transfers of former states", n.rejoins.Close)
	s.runInBackground("former states", func(ctx context.Context) {
		for tick.Wait(ctx, 10*time.Minute) {
			upToDate, leads := n.mayBackUp()
			if !upToDate {
				continue
			}
			if leads {
				if err := n.rejoins.DropExpiredAncestor(ctx); err != nil {
					n.log.Warn("the metadata from before a failover could not be removed", "error", err)
				}
			}
			removed, err := n.rejoins.RemoveExpired()
			for _, path := range removed {
				n.recordEvent("FormerStateRemoved", audit.Pair{Key: "path", Value: path})
			}
			if err != nil {
				n.log.Warn("data that this node saved before a rejoin could not be removed", "error", err)
			}
		}
	})
}

// NoteMerged implements service.Cluster.
func (n *node) NoteMerged(ctx context.Context, proof []byte) error {
	m, err := archive.ManifestOf(proof)
	if err != nil {
		return err
	}
	return kmserr.From(n.rejoins.NoteMerged(ctx, m))
}

// MergedUpTo implements service.Cluster.
func (n *node) MergedUpTo(epoch uint64) uint64 { return n.rejoins.MergedUpTo(epoch) }

// Ancestor implements service.Cluster.
func (n *node) Ancestor() *ceremony.AncestorState { return n.rejoins.Ancestor() }

// OpenPrevious implements service.Cluster, for former states as well as those from before a restore.
func (n *node) OpenPrevious(ctx context.Context, file string) (*ceremony.SnapshotAnswer, error) {
	if id, ok := storage.AsideID(file); ok {
		return n.rejoins.OpenFormer(ctx, id)
	}
	return n.Keeper.OpenPrevious(file)
}

// Copies implements service.Cluster.
func (n *node) Copies() ceremony.Copies {
	c := n.Keeper.Copies()
	c.Erased = n.cluster.ErasedDiscard()
	c.LowOnSpace = storage.LacksSpaceToRewrite(n.cfg.DataDir, n.logOptions)

	var err error
	if c.Former, err = n.rejoins.FormerStates(); err != nil {
		n.log.Warn("the data that this node saved before rejoins cannot be listed", "error", err)
		c.Trouble = true
	}
	return c
}
