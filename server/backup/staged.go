package backup

import (
	"context"
	"errors"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// stagedBackup is an uploaded backup that has been decrypted, record by record, with its own key shares.
type stagedBackup struct {
	*catalog.Catalog // The caller must seal the catalog.
	manifest         *archive.Manifest
	id               fsm.StageID
	parts            uint32
}

// openStaged loads and decrypts the backup that was uploaded under the name q.Stage. If unsigned is true, the backup's
// MAC is not checked.
func (k *Keeper) openStaged(ctx context.Context, now *fsm.View, q *ceremony.RestoreSnapshotRequest, unsigned bool) (
	*stagedBackup, error) {
	id, err := parseStage(q.Stage, q.Parts)
	if err != nil {
		return nil, err
	}
	if err := checkRestoreAllowed(now); err != nil {
		return nil, err
	}
	s := &stagedBackup{id: id}
	for ; ; s.parts++ {
		if _, there := now.Revision(fsm.KindStaged, id.PartID(s.parts)); !there {
			break
		}
	}
	if s.parts == 0 {
		return nil, kms.Errorf(kms.CodeConflict, "The cluster has nothing of this backup: another restore was begun "+
			"since, or a merge, or this one was given up. Nothing was changed; begin again.")
	}
	state, manifest, err := archive.Load(now.OpenStaged(id, s.parts), q.Proof)
	if err != nil {
		return nil, kms.Errorf(kms.CodeValidation, "What was staged is not the whole backup: %v. Nothing was changed.",
			err)
	}
	if err := k.checkSameCluster(manifest); err != nil {
		return nil, err
	}
	barrier, err := k.openBarrier(state.View(), q, unsigned)
	if err != nil {
		return nil, sharesError(err, manifest)
	}
	s.manifest, s.Catalog = manifest, catalog.New(state, k.Partition, k.Logger)
	if err := s.Unseal(ctx, barrier); err != nil { // Unseal has wiped the barrier.
		return nil, kms.AsError(err)
	}
	return s, nil
}

func (k *Keeper) openBarrier(v *fsm.View, q *ceremony.RestoreSnapshotRequest, unsigned bool) (*seal.Barrier, error) {
	shares := make([]string, len(q.KeyShares))
	for i := range q.KeyShares {
		shares[i] = string(q.KeyShares[i])
	}
	if !unsigned {
		return archive.UnlockAndAuthenticate(v, q.Proof, shares, k.AllowUnlocked)
	}
	c, err := archive.SealConfig(v)
	if err != nil {
		return nil, err
	}
	return c.Open(shares, k.AllowUnlocked)
}

// sharesError rewrites an unseal error so that it names the set of key shares that the backup needs. The original
// message would recommend the newest set.
func sharesError(err error, m *archive.Manifest) error {
	switch code := kms.CodeOf(err); {
	case code == kms.CodeShareSuperseded:
		return kms.Errorf(code, "This key share is of another set. The backup opens with the set that was "+
			"valid on %s: %d of the %d shares that begin with %s. Nothing was changed.",
			m.Time().Format(time.DateOnly), m.Threshold, m.Shares, m.SharePrefix())
	case errors.Is(err, archive.ErrFile):
		return kms.Errorf(kms.CodeValidation, "Nothing was changed: %v.", err)
	}
	return kms.AsError(err)
}

// ReadStaged implements gate.Cluster.
func (k *Keeper) ReadStaged(ctx context.Context, q *ceremony.MergeSnapshotRequest,
	read func(*catalog.View) (keep bool, err error)) (uint64, error) {
	which := &ceremony.RestoreSnapshotRequest{Stage: q.Stage, Parts: q.Parts, Proof: q.Proof, KeyShares: q.KeyShares}
	from, err := k.openStaged(ctx, k.FSM.View(), which, q.Unsigned)
	keep := false
	if err == nil {
		keep, err = read(from.View())
		from.Seal()
	}
	if !keep {
		k.dropStage(ctx, q.Stage)
	}
	return k.FSM.View().Index(), err
}
