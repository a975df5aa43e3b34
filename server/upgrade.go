package server

import (
	"context"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/server/offline"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

// CheckVoters returns an error if a voter of the node's cluster runs a release that cannot work with this one. It
// writes nothing, and is safe to call while the node is running.
func CheckVoters(ctx context.Context, cfg config.Node) error {
	f, err := readFiles(cfg)
	if err != nil {
		return err
	}
	return checkVoters(ctx, cfg, f, TestHooks{}, false)
}

// checkVoters is CheckVoters. With onlyFirst, it passes if this release has run on the data directory before.
func checkVoters(ctx context.Context, cfg config.Node, f *configFiles, hooks TestHooks, onlyFirst bool) error {
	label, err := storage.ReadLabel(cfg.DataDir)
	if err != nil || label.ClusterID == "" || (onlyFirst && label.HasRuns) {
		return nil // Opening the directory reports any damage.
	}
	peer := f.peer.Load()
	dial := transport.Config{Name: cfg.Name, Cert: peer.cert, CA: peer.pool, Dial: hooks.Dial}
	return cluster.CheckVoters(ctx, dial, label, expectedPeers(cfg), func() *fsm.View {
		state, _ := offline.ReadState(cfg.DataDir)
		return state.View()
	})
}
