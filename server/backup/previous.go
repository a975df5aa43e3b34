package backup

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
)

// Before a restore replaces the state of a running cluster, the node that serves the request saves that state as a
// backup, called the previous state. This is the node's job and not the command line tool's, so that every caller is
// protected.

const (
	// KeepPrevious is how long a previous state is kept. It equals the default waiting period for deleting a key.
	KeepPrevious = 30 * 24 * time.Hour

	// minFreeBytesAfterSave is the disk space that must remain free for the log after a previous state is saved.
	minFreeBytesAfterSave = 32 << 20

	// A restore blocks new keys and secrets while it saves the current state (see Keeper.fence). The leader ends the
	// block after fenceTime, plus fenceTimePerRecord for each record that must be saved.
	fenceTime, fenceTimePerRecord = time.Minute, 100 * time.Microsecond
)

// fence blocks writes of new key material and secret values until the state is replaced or liftFence is called. It
// returns a transaction guard that fails once the block has ended.
func (k *Keeper) fence(ctx context.Context) ([]fsm.Guard, error) {
	v := k.FSM.View()
	revision := v.NextRevision(fsm.KindRestore, fsm.FenceID)
	guards := []fsm.Guard{{Kind: fsm.KindRestore, ID: fsm.FenceID, Revision: revision}}
	_, err := k.write(ctx, "restore.fenced", nil,
		fsm.Write{Kind: fsm.KindRestore, ID: fsm.FenceID, Revision: revision, Body: []byte{0}})
	if kms.CodeOf(err) == kms.CodeOutcomeUnknown { // Whether or not the fence was written, no restore has taken place.
		err = kms.Errorf(kms.CodeUnavailable, "The cluster did not respond in time. Nothing was restored; try again.")
	}
	return guards, err
}

// liftFence ends the block on writes that Keeper.fence set, even if ctx has been canceled. The guards are those that
// Keeper.fence returned. If liftFence fails, the leader ends the block later.
func (k *Keeper) liftFence(ctx context.Context, guards []fsm.Guard) {
	if len(guards) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	revision := max(guards[0].Revision+1, k.FSM.View().NextRevision(fsm.KindRestore, fsm.FenceID))
	lifted := fsm.Write{Kind: fsm.KindRestore, ID: fsm.FenceID, Revision: revision, Delete: true, Body: []byte{0}}
	if _, err := k.write(ctx, "restore.unfenced", guards, lifted); err != nil && kms.CodeOf(err) != kms.CodeConflict {
		k.Logger.WarnContext(ctx, "the restore failed, and creating keys and secrets remains blocked "+
			"for a minute", "error", err)
	}
}

// liftAbandonedFence ends the block on writes (see Keeper.fence) if the restoring node seems to have died. If that node
// is in fact alive, its restore fails.
func (k *Keeper) liftAbandonedFence(ctx context.Context) {
	v := k.FSM.View()
	fence, stands := v.Get(fsm.KindRestore, fsm.FenceID)
	age := (time.Duration(k.LogNow()-fence.Stamp) * time.Millisecond).Abs()
	records := v.Count(fsm.KindKey)
	for _, kind := range fsm.Kinds() {
		if kind.Irreplaceable() {
			records += v.Count(kind)
		}
	}
	if stands && age > fenceTime+time.Duration(records)*fenceTimePerRecord {
		k.liftFence(ctx, []fsm.Guard{{Kind: fsm.KindRestore, ID: fsm.FenceID, Revision: fence.Revision}})
	}
}

// savePrevious saves the current state, verifies the file record by record, and stores its location in the response.
func (k *Keeper) savePrevious(ctx context.Context, answer *ceremony.RestoreSnapshotAnswer) error {
	name := archive.PreviousName{Saved: kms.Time(k.Clock()), Index: k.FSM.View().Index(), Node: k.Name}
	write := func(w io.Writer) error { _, err := k.Write(w); return err }
	verify := func(r io.ReaderAt, size int64) error {
		f, err := archive.Open(r, size)
		if err != nil {
			return err
		}
		return f.Verify()
	}
	err := os.MkdirAll(k.PreviousDir, 0o700)
	if err == nil {
		err = platform.SyncDir(filepath.Dir(k.PreviousDir))
	}
	if err == nil {
		err = store.Directory{Path: k.PreviousDir, MinFreeBytes: minFreeBytesAfterSave}.Put(ctx, name.String(), write,
			verify)
	}
	if err != nil {
		return kms.Errorf(kms.CodeConflict, "Nothing was restored, because node %s could not save the current state "+
			"first: %v. Free some space in its data directory, or use another node.", k.Name, err)
	}
	p := k.previousState(name)
	answer.PreviousState, answer.PreviousStateNode, answer.PreviousStateUntil = p.File, k.Name, &p.Until
	k.Logger.WarnContext(ctx, "the state from before the restore was saved", "file", p.File, "until", p.Until)
	return nil
}

func (k *Keeper) previousState(name archive.PreviousName) ceremony.PreviousState {
	saved := name.Saved.Truncate(time.Second)
	return ceremony.PreviousState{
		File: filepath.Join(k.PreviousDir, name.String()), SavedAt: saved, Until: saved.Add(KeepPrevious),
	}
}

// previousStates lists the backups that this node saved before restores, oldest first.
func (k *Keeper) previousStates() (all []ceremony.PreviousState, err error) {
	files, err := store.Directory{Path: k.PreviousDir}.List(context.Background())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, f := range files {
		if name, ok := archive.ParsePreviousName(f.Name); ok {
			all = append(all, k.previousState(name))
		}
	}
	return all, err
}

// OpenPrevious implements service.Cluster. If the file is missing and its name refers to another node, the error is
// CodeUnavailable, so that the client tries the next node.
func (k *Keeper) OpenPrevious(file string) (*ceremony.SnapshotAnswer, error) {
	name, ok := archive.ParsePreviousName(file)
	if !ok {
		return nil, kms.Errorf(kms.CodeValidation, "The file name does not refer to a state that was saved before a "+
			"restore.")
	}
	path := k.previousState(name).File
	switch _, err := os.Stat(path); {
	case err != nil && name.Node != k.Name:
		return nil, kms.Errorf(kms.CodeUnavailable,
			"That state is saved on node %s: send the request to that node.", name.Node)
	case err != nil:
		return nil, kms.Errorf(kms.CodeNotFound, "Node %s has no such file; 'lockstep operator destruction status' "+
			"lists the saved states.", k.Name)
	}
	return &ceremony.SnapshotAnswer{Content: func(w io.Writer) error {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		_, err = io.Copy(w, f)
		return err
	}}, nil
}

// RemovePrevious removes the expired backups that this node saved before restores, and returns their paths. Such a
// backup may hold the last copy of a key. It is therefore kept until an operator has accepted the restored state with
// 'lockstep operator snapshot release'. A backup's age excludes clock jumps and the cluster's downtime.
func (k *Keeper) RemovePrevious() (removed []string, err error) {
	all, err := k.previousStates()
	v := k.FSM.View()
	clock := v.Clock()
	for _, p := range all {
		if v.DeletionsHeld() || clock.Seen == 0 || !clock.Elapsed(p.SavedAt.UnixMilli(), p.Until.UnixMilli()) {
			continue
		}
		if failed := os.Remove(p.File); failed != nil {
			return removed, failed
		}
		removed = append(removed, p.File)
	}
	return removed, err
}

// SweepPrevious removes the files left behind by an interrupted save. The node calls it before it starts serving.
func (k *Keeper) SweepPrevious(ctx context.Context) error {
	err := store.Directory{Path: k.PreviousDir}.Sweep(ctx, func(string) bool { return true })
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
