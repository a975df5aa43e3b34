package server

import (
	"context"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/server/autounseal"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/storage"
)

// maxAutoUnsealLag limits auto-unseal: a node unseals itself only if it lags behind the leader by less than this.
const maxAutoUnsealLag = 10 * time.Second

// methodOperatorSeal asks a member whether an operator has sealed the cluster; see autounseal.EncodeOperatorSeal.
const methodOperatorSeal = "seal.held"

// openAutoUnseal starts auto-unsealing in the background, if a provider is configured.
func (s *Server) openAutoUnseal(cfg config.Node, p provider.Provider) {
	if p == nil {
		return
	}
	n := s.node
	n.autoUnsealer = &autounseal.Unsealer{Node: autoUnsealNode{n}, Provider: p, At: cfg.AutoUnseal,
		AllowUnlocked: cfg.AllowUnlockedMemory, Logger: s.logs.Of("seal")}
	s.runInBackground("auto-unseal", n.autoUnsealer.Run)
}

// autoUnsealNode adapts the node to the autounseal.Node interface.
type autoUnsealNode struct{ *node }

// SealConfig implements autounseal.Node. It requires recent contact with a leader, because otherwise the node would not
// learn that the cluster was sealed on purpose or that the node was removed.
func (u autoUnsealNode) SealConfig() (seal.Config, uint64, bool) {
	st := u.cluster.Status()
	c, revision, err := u.sealConfig()
	return c, u.fsm.View().RestoreEpoch(), err == nil && revision > 0 && st.Member && 0 <= st.Lag &&
		st.Lag < maxAutoUnsealLag && st.Quarantined == "" && u.cluster.Removed() == nil
}

// Sealed implements autounseal.Node.
func (u autoUnsealNode) Sealed() bool { return u.catalog.Sealed() }

// SharesOnly implements autounseal.Node. It reports whether an operator has sealed this node or the cluster. In that
// case, only key shares may unseal the node. This node may have been down when the operator acted, so it asks the other
// members. The result known is true if a majority responded, because any majority includes a node that was up then.
func (u autoUnsealNode) SharesOnly(ctx context.Context) (only, known bool) {
	var responded sync.Map
	told, silent := askAll(ctx, askTimeout, u.otherMembers, func(ctx context.Context, name string) ([]byte, error) {
		answer, err := u.transport.Call(ctx, name, methodOperatorSeal, nil)
		if err == nil {
			responded.Store(name, true)
		}
		return answer, err
	})
	if was := u.dir.OperatorSeal(); autounseal.MergeOperatorSeal(was, told) != was {
		u.updateOperatorSeal(func(h storage.OperatorSeal) storage.OperatorSeal {
			return autounseal.MergeOperatorSeal(h, told)
		})
	}
	now := u.dir.OperatorSeal()
	if u.cluster.HasSites() { // A site that is away may have half of the members, and must not keep the others sealed.
		return now.Node || now.Cluster, u.cluster.IsMajority(func(name string) bool {
			_, ok := responded.Load(name)
			return ok || name == u.cfg.Name
		})
	}
	return now.Node || now.Cluster, 1+len(told) > silent
}

// Open implements autounseal.Node.
func (u autoUnsealNode) Open(ctx context.Context, c seal.Config, epoch uint64, b *seal.Barrier, name string) error {
	seals, err := u.sealHistory.unlessSealedWithin(0, func() error {
		if h := u.dir.OperatorSeal(); h.Node || h.Cluster {
			return errSealedAfterShare()
		}
		if now, nowIn, known := u.SealConfig(); !known || now.MAC != c.MAC || nowIn != epoch {
			return kms.Errorf(kms.CodeConflict,
				"The cluster's keys or data were replaced while this node was waiting for the auto-unseal provider.")
		}
		return nil
	})
	if err != nil {
		b.Wipe()
		return err
	}
	return u.completeUnseal(ctx, c, b, seals, audit.Pair{Key: "autoUnsealKey", Value: name})
}

// sealOnPurpose seals this node until it is unsealed with key shares. If cluster is true, every other node is being
// sealed too.
func (n *node) sealOnPurpose(ctx context.Context, by string, cluster bool) {
	change := autounseal.Seal(cluster, n.cluster.LogNow())
	n.updateOperatorSeal(change)
	n.sealLocal(ctx, by)
	// Record the seal again, because a concurrent unseal with key shares may have cleared the record.
	n.updateOperatorSeal(change)()
}

// updateOperatorSeal records in the data directory whether an operator has sealed this node or the cluster. The record
// is written to disk in the background. The returned function waits for the write, but only briefly, because nothing
// may delay sealing.
func (n *node) updateOperatorSeal(change func(storage.OperatorSeal) storage.OperatorSeal) (wait func()) {
	done, write := make(chan struct{}), n.dir.UpdateOperatorSeal(change)
	go func() {
		defer close(done)
		if err := write(); err != nil {
			n.log.Error("could not record on disk whether an operator sealed the node; this status may be lost "+
				"after a restart", "error", err)
		}
	}()
	return func() {
		select {
		case <-done:
		case <-time.After(shutdownWait):
		}
	}
}
