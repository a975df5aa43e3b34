package backup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/memory"
	"github.com/lockstep-kms/lockstep/service/approval"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// stagedBackup is an uploaded backup that has been decrypted, record by record, with its own key shares.
type stagedBackup struct {
	id         fsm.StageID
	parts      uint32
	manifest   *archive.Manifest
	decrypted  int64            // see fsm.Size
	unreadable int              // number of records that cannot be decrypted
	catalog    *catalog.Catalog // nil if the backup was only checked, and after close
	notes      []string         // see ceremony.RestoreSnapshotAnswer.Notes
	approvers  []byte           // the body of the approvers' record; nil if approvals are off

	foreign catalog.ForeignARNs
	merged  []membership.Former // the former states that are merged into the backup

	keepTokens      bool   // whether the restore keeps the backup's uncounted stored tokens
	tokensSince     uint64 // see catalog.OldestTokenEpoch
	uncheckedTokens bool   // whether there are stored tokens, and no state to compare them with
}

// close wipes the backup's catalog, and lets go of its memory.
func (s *stagedBackup) close() {
	if s.catalog != nil {
		s.catalog.Seal()
		s.catalog = nil
	}
}

// findStaged finds the parts of the backup that was uploaded under the name q.Stage.
func findStaged(now *fsm.View, q *ceremony.RestoreSnapshotRequest) (*stagedBackup, error) {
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
		return nil, kms.Errorf(kms.CodeConflict, "The uploaded backup is no longer in the cluster: another restore "+
			"or merge has started, or this one was abandoned. Nothing was changed; begin again.")
	}
	return s, nil
}

// openStaged loads and decrypts the backup that was uploaded under the name q.Stage. If unsigned is true, the backup's
// MAC is not checked. The caller must close the result.
func (k *Keeper) openStaged(ctx context.Context, now *fsm.View, q *ceremony.RestoreSnapshotRequest, unsigned bool) (
	*stagedBackup, error) {
	s, err := findStaged(now, q)
	if err != nil {
		return nil, err
	}
	if err := k.checkMemoryToOpen(ctx, q, 0); err != nil {
		return nil, err
	}

	state, manifest, err := archive.LoadBeside(now.OpenStaged(s.id, s.parts), q.Proof, k.FSM.View(), s.id)
	if err != nil {
		return nil, notWholeError(err)
	}
	s.decrypted = state.View().Size().Decrypted
	if err := k.checkMemoryToDecrypt(ctx, q.Stage, s.decrypted); err != nil {
		return nil, err
	}
	return k.open(ctx, s, state, manifest, q, unsigned)
}

// open decrypts a backup's state into s, which it returns.
func (k *Keeper) open(ctx context.Context, s *stagedBackup, state *fsm.FSM, manifest *archive.Manifest,
	q *ceremony.RestoreSnapshotRequest, unsigned bool) (*stagedBackup, error) {
	if err := k.checkSameCluster(manifest); err != nil {
		return nil, err
	}
	config, err := archive.SealConfig(state.View())
	if err != nil {
		return nil, notWholeError(err)
	}
	barrier, err := k.openBarrier(config, q, unsigned)
	if err != nil {
		return nil, sharesError(err, manifest)
	}
	s.manifest, s.catalog = manifest, catalog.New(state, k.Partition, k.Logger)
	if err := s.catalog.Unseal(ctx, barrier); err != nil { // Unseal has wiped the barrier.
		return nil, kms.AsError(err)
	}
	if err := k.checkSameKeys(s.catalog.View()); err != nil {
		s.close()
		return nil, err
	}
	s.unreadable, s.foreign = s.catalog.View().Unreadable(), s.catalog.View().ForeignARNs()
	if r, on := state.View().Get(fsm.KindApprovers, fsm.ApproversID); on {
		s.approvers = r.Body
	}
	s.merged = membership.MergedStates(state.View())
	s.tokensSince = catalog.OldestTokenEpoch(state.View())
	return s, nil
}

// checkSameKeys refuses a backup that lacks the cluster's secret index key, from which record IDs are derived. The
// cluster ID is public, so anyone can create a backup with that ID and their own key shares.
func (k *Keeper) checkSameKeys(backup *catalog.View) error {
	pin, err := k.Catalog.Pin()
	if err != nil {
		return err
	}
	defer pin.Unpin()
	if backup.IDs().Rekey() != pin.View().IDs().Rekey() {
		return kms.Errorf(kms.CodeConflict, "This backup has this cluster's ID but the keys of another cluster, so it "+
			"may be forged. Nothing was changed.")
	}
	return nil
}

// checkStaged verifies and decrypts the same as openStaged, but keeps no record. That is enough for a cluster that has
// no state to compare the backup with.
func (k *Keeper) checkStaged(ctx context.Context, now *fsm.View, q *ceremony.RestoreSnapshotRequest) (
	*stagedBackup, error) {
	s, err := findStaged(now, q)
	if err != nil {
		return nil, err
	}
	if err := k.checkMemoryToOpen(ctx, q, 0); err != nil {
		return nil, err
	}
	if s.manifest, err = archive.ManifestOf(q.Proof); err != nil {
		return nil, notWholeError(err)
	}
	config, err := archive.ReadSealConfig(now.OpenStaged(s.id, s.parts))
	if err != nil {
		return nil, notWholeError(err)
	}
	var damage error
	var epochs catalog.TokenEpochs
	records := func(yield func(fsm.Ref, fsm.Record) bool) {
		damage = s.manifest.Scan(now.OpenStaged(s.id, s.parts), func(ref fsm.Ref, r fsm.Record) error {
			s.noteMachines(now, ref, r)
			epochs.Add(ref, r)
			s.decrypted += fsm.DecryptedBytes(ref.Kind, len(r.Body))
			if ref.Kind == fsm.KindApprovers && !r.Deleted {
				s.approvers = slices.Clone(r.Body)
			}
			s.uncheckedTokens = s.uncheckedTokens || ref.Kind == fsm.KindStoredToken && !r.Deleted
			if ctx.Err() != nil || !yield(ref, r) {
				return context.Canceled
			}
			return nil
		})
	}
	barrier, locked := k.openBarrier(config, q, false)
	if locked == nil {
		defer barrier.Wipe()
		s.foreign.Own = k.Partition
		s.unreadable, err = catalog.CountUnreadable(barrier, records, k.Logger, s.foreign.Search)
	} else { // The shares may be right and the backup damaged, so read it before blaming them.
		records(func(fsm.Ref, fsm.Record) bool { return true })
	}
	if err = cmp.Or(ctx.Err(), err); err != nil {
		return nil, kms.AsError(err)
	}
	if damage != nil {
		return nil, notWholeError(damage)
	}
	if err := k.checkSameCluster(s.manifest); err != nil {
		return nil, err
	}
	if locked != nil {
		return nil, sharesError(locked, s.manifest)
	}
	s.tokensSince = epochs.Oldest(s.manifest.Epoch)
	return s, nil
}

// noteMachines adds the note for a record that describes the machines of the backup's cluster, if it deserves one.
func (s *stagedBackup) noteMachines(now *fsm.View, ref fsm.Ref, r fsm.Record) {
	if ref.Kind != fsm.KindNode || len(s.notes) == maxListedDifferences {
		return
	}
	if note := membership.RestoreNote(now, ref.ID, r.Body); note != "" && !slices.Contains(s.notes, note) {
		s.notes = append(s.notes, note)
	}
}

// approvalNote reports the backup's approval setting, and the setting that applies after the restore.
func (s *stagedBackup) approvalNote(now *fsm.View) string {
	note := "In the backup, approvals are " + approval.DescribeSetting(s.approvers) + "."
	if _, on := now.Get(fsm.KindApprovers, fsm.ApproversID); on {
		return note + " A rollback needs approval, keeps the current approvers and voids all pending requests."
	}
	return note + " A restore applies this setting."
}

func notWholeError(cause error) error {
	if errors.Is(cause, archive.ErrLater) {
		return kms.Errorf(kms.CodeValidation, "Nothing was changed: %v on the nodes.", cause)
	}
	return kms.Errorf(kms.CodeValidation, "The uploaded backup is incomplete: %v. Nothing was changed.", cause)
}

func (k *Keeper) openBarrier(c seal.Config, q *ceremony.RestoreSnapshotRequest, unsigned bool) (*seal.Barrier, error) {
	shares := make([]string, len(q.KeyShares))
	for i := range q.KeyShares {
		shares[i] = string(q.KeyShares[i])
	}
	if unsigned {
		return c.Open(shares, k.AllowUnlocked)
	}
	return archive.UnlockAndAuthenticate(c, q.Proof, shares, k.AllowUnlocked)
}

// sharesError rewrites an unseal error so that it is about the backup. The original would recommend the newest set of
// key shares, or blame the cluster for a damaged seal configuration and ask for a retry.
func sharesError(err error, m *archive.Manifest) error {
	var damage seal.ConfigDamage
	switch code := kms.CodeOf(err); {
	case code == kms.CodeShareSuperseded:
		return kms.Errorf(code, "This key share belongs to another set. The backup requires the set that was valid "+
			"on %s: %d of the %d shares that begin with %s. Nothing was changed.",
			m.Time().Format(time.DateOnly), m.Threshold, m.Shares, m.SharePrefix())
	case errors.As(err, &damage):
		return kms.Errorf(kms.CodeValidation, "The backup is damaged or was changed: %v. Nothing was changed.", damage)
	case errors.Is(err, archive.ErrFile):
		return kms.Errorf(kms.CodeValidation, "Nothing was changed: %v.", err)
	}
	return kms.AsError(err)
}

// ReadStaged implements service.Cluster.
func (k *Keeper) ReadStaged(ctx context.Context, q *ceremony.MergeSnapshotRequest,
	read func(*catalog.View) (keep bool, err error)) (uint64, error) {
	which := &ceremony.RestoreSnapshotRequest{Stage: q.Stage, Parts: q.Parts, Proof: q.Proof, KeyShares: q.KeyShares}
	from, err := k.openStaged(ctx, k.FSM.View(), which, q.Unsigned)
	keep := false
	if err == nil {
		backup := from.catalog.View()
		if !q.DryRun && len(q.Keys)+len(q.Secrets) == 0 {
			err = k.checkMemoryToOpen(ctx, which, memory.CostOf(backup.State().SizeBeyond(k.FSM.View())))
		}
		if err == nil {
			keep, err = read(backup)
		}
		from.close()
	}
	if !keep {
		k.dropStage(ctx, q.Stage)
	}
	return k.FSM.View().Index(), err
}

// ReadUnsigned is like ReadStaged, for the state of a data directory that this node has loaded.
func (k *Keeper) ReadUnsigned(ctx context.Context, state *fsm.FSM, m *archive.Manifest, shares []kms.SensitiveString,
	read func(*catalog.View) error) error {
	if err := checkRestoreAllowed(k.FSM.View()); err != nil {
		return err
	}
	from, err := k.open(ctx, &stagedBackup{}, state, m, &ceremony.RestoreSnapshotRequest{KeyShares: shares}, true)
	if err != nil {
		return err
	}
	defer from.close()
	return read(from.catalog.View())
}
