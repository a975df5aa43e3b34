package server

import (
	"context"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/server/autounseal"
	"github.com/lockstep-kms/lockstep/storage"
)

// heardLately is how old a node's view of the state is at most when it unseals by itself.
const heardLately = 10 * time.Second

// methodHeld asks what is sealed on purpose; see autounseal.Tell.
const methodHeld = "seal.held"

func (c *Config) validateAutoUnseal(bad func(string, ...any)) {
	if c.AutoUnseal == "" {
		return
	}
	scheme, path, err := provider.Parse(c.AutoUnseal)
	if err != nil {
		bad("auto_unseal: %w", err)
	}
	if scheme == provider.SchemeFile && c.DataDir != "" && inside(c.DataDir, path) {
		bad("auto_unseal: a key file in data_dir opens every copy of it; keep it elsewhere, best on another disk")
	}
}

// openAutoUnseal has the provider unseal the node, if there is one.
func (s *Server) openAutoUnseal(cfg Config, p provider.Provider) {
	if p == nil {
		return
	}
	n := s.node
	n.unattended = &autounseal.Unsealer{Node: unattended{n}, Provider: p, At: cfg.AutoUnseal, AllowUnlocked: cfg.AllowUnlockedMemory, Logger: s.logs.Of("seal")}
	s.background("auto-unseal", n.unattended.Run)
}

// unattended is the node as its provider unseals it.
type unattended struct{ *node }

// SealConfig implements autounseal.Node. Only who hears of a leader hears that the cluster was sealed on purpose, or that this node was removed.
func (u unattended) SealConfig() (seal.Config, uint64, bool) {
	st := u.cluster.Status()
	c, revision, err := u.sealConfig()
	return c, u.fsm.View().Epoch(), err == nil && revision > 0 && st.Member && 0 <= st.Lag && st.Lag < heardLately && st.Quarantined == "" && u.cluster.Removed() == nil
}

// Sealed implements autounseal.Node.
func (u unattended) Sealed() bool { return u.catalog.Sealed() }

// SharesOnly implements autounseal.Node. A node that did not run while the cluster was sealed learns it from a majority: one of that was there.
func (u unattended) SharesOnly(ctx context.Context) (only, known bool) {
	told, silent := askAll(ctx, u.otherMembers, func(ctx context.Context, name string) ([]byte, error) {
		return u.transport.Call(ctx, name, methodHeld, nil)
	})
	if was := u.dir.Held(); autounseal.Learn(was, told) != was {
		u.hold(func(h storage.Held) storage.Held { return autounseal.Learn(h, told) })
	}
	now := u.dir.Held()
	return now.Node || now.Cluster, 1+len(told) > silent
}

// Open implements autounseal.Node.
func (u unattended) Open(ctx context.Context, c seal.Config, epoch uint64, b *seal.Barrier, name string) error {
	seals, err := u.sealing.since(0, func() error {
		if h := u.dir.Held(); h.Node || h.Cluster {
			return errSealedSince()
		}
		if now, nowIn, known := u.SealConfig(); !known || now.MAC != c.MAC || nowIn != epoch {
			return kms.Errorf(kms.CodeConflict, "The cluster's keys or its state were replaced while the provider was asked.")
		}
		return nil
	})
	if err != nil {
		b.Wipe()
		return err
	}
	return u.open(ctx, c, b, seals, audit.Pair{Key: "autoUnsealKey", Value: name})
}

// sealOnPurpose seals this node until key shares unseal it; cluster: as every other.
func (n *node) sealOnPurpose(ctx context.Context, by string, cluster bool) {
	change := autounseal.Seal(cluster, n.cluster.LogNow())
	n.hold(change)
	n.sealLocal(ctx, by)
	n.hold(change)() // again: key shares may just have ended what was before
}

// hold changes what is sealed on purpose. What it returns waits for the disk, but not for long: nothing delays sealing.
func (n *node) hold(change func(storage.Held) storage.Held) (wait func()) {
	done, write := make(chan struct{}), n.dir.Hold(change)
	go func() {
		defer close(done)
		if err := write(); err != nil {
			n.log.Error("whether the node is sealed on purpose could not be written to the disk, and may be forgotten at a restart", "error", err)
		}
	}()
	return func() {
		select {
		case <-done:
		case <-time.After(lastLook):
		}
	}
}
