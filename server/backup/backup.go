// Package backup saves the state of a cluster as a backup, and restores backups.
//
// A restore changes nothing until every record of the backup has been decrypted with the backup's own key shares. The
// restore itself is a single log command, so after any failure every node has either the old state or the restored
// state. See package archive for the file format, and fsm/restore.go for the data that a restore keeps.
package backup

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/memory"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

const (
	stagedPartSize       = 128_000 // bytes in each record of a staged backup (one uploaded for a restore)
	maxStagedParts       = 1 << 20 // limit on the parts of an uploaded backup; more than fit in a node's memory
	maxPartAttempts      = 3       // attempts to write or delete a part
	maxListedDifferences = 1000    // limit on the differences in each list of a response

	abandonedAfter = 24 * time.Hour
)

// Keeper saves and restores backups on one node. It implements the snapshot methods of gate.Cluster, and is safe for
// concurrent use.
type Keeper struct {
	FSM     *fsm.FSM
	Catalog *catalog.Catalog
	Propose func(context.Context, *fsm.Txn) (fsm.Outcome, error) // errors are *kms.Error
	LogNow  func() int64
	// Clock returns the median of the voters' clocks, in Unix ms. Unlike the time that LogNow returns, it goes back
	// when clocks that had jumped ahead are corrected.
	Clock func() int64
	// ClusterID returns the id of the cluster that the node belongs to, or "" if it has none yet.
	ClusterID func() string
	// OldestTimes returns the timestamps, in Unix ms, of the oldest command in this node's Raft log and of its oldest
	// snapshot. A value is 0 if there is no such data.
	OldestTimes func() (log, snapshots int64, err error)
	Backups     *Schedule // nil if this node makes no scheduled backups
	// KeepLeaseBound, if set, is called just before a restore replaces revocation_bound with next.
	KeepLeaseBound func(ctx context.Context, next time.Duration) error
	// Budgets returns the memory of the members that respond, by name, and whether all did. If it is nil, every
	// backup fits.
	Budgets func(context.Context) (map[string]memory.Budget, bool)
	budgets atomic.Pointer[budgets] // of the latest upload
	// ShortOfMemory, if set, reports whether this node refuses to store new data.
	ShortOfMemory func() bool

	Name, Version, Partition string
	PreviousDir              string // directory in which the state is saved before a restore; created on demand
	AllowUnlocked            bool
	Logger                   *slog.Logger

	MarksFile string // keeps this node's marks
	marking   sync.Mutex
	marks     marks         // guarded by marking
	merges    atomic.Uint64 // counts the merges that only this node's marks show
}

// errDiscarding says that a backup would contain the keys that a rekey is discarding.
var errDiscarding = errors.New("the old keyring is being discarded")

// discardPatience is how long a manual backup waits for that.
const discardPatience = 20 * time.Second

// stateToBackUp returns the node's state, with errDiscarding if it must not be saved.
func (k *Keeper) stateToBackUp() (*fsm.View, error) {
	v := k.FSM.View()
	if d := v.Discard(); d.Pending() && d.HoldsBackups(k.LogNow()) {
		return v, errDiscarding
	}
	return v, nil
}

// SaveSnapshot implements service.Cluster. The backup is streamed.
func (k *Keeper) SaveSnapshot(ctx context.Context) (*ceremony.SnapshotAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, discardPatience)
	defer cancel()
	v, err := k.stateToBackUp()
	for err != nil && k.FSM.Wait(ctx, v.Index()+1) == nil {
		v, err = k.stateToBackUp()
	}
	if err != nil {
		return nil, kms.Errorf(kms.CodeUnavailable, "A backup would contain the old keyring, which is being "+
			"discarded. Try again when 'lockstep operator rekey status' shows that it is dropped.")
	}
	return &ceremony.SnapshotAnswer{Content: func(w io.Writer) error {
		_, err := archive.Write(w, v, time.Now(), k.Name, k.Version, k.Catalog.BackupMAC)
		return err
	}}, nil
}

// Copies implements service.Cluster.
func (k *Keeper) Copies() ceremony.Copies {
	c := ceremony.Copies{Node: k.Name}
	var err error
	if c.Log, c.Snapshots, err = k.OldestTimes(); err != nil {
		k.Logger.Warn("the age of this node's oldest log entry and snapshot cannot be determined", "error", err)
		c.Trouble = true
	}
	if c.Previous, err = k.previousStates(); err != nil {
		k.Logger.Warn("the states that were saved before restores cannot be listed", "error", err)
		c.Trouble = true
	}
	k.Backups.reportOldest(&c)
	return c
}

func (k *Keeper) Write(w io.Writer) (*archive.Manifest, error) { return k.writeState(w, k.FSM.View()) }

func (k *Keeper) writeState(w io.Writer, v *fsm.View) (*archive.Manifest, error) {
	return archive.Write(w, v, time.Now(), k.Name, k.Version, k.Catalog.BackupMAC)
}

// StageSnapshot implements service.Cluster.
func (k *Keeper) StageSnapshot(ctx context.Context, q *ceremony.StageSnapshotRequest) (uint64, error) {
	stage, err := parseStage(q.Stage, q.Part)
	if err != nil {
		return 0, err
	}
	if len(q.Data) == 0 || len(q.Data) > ceremony.StagedBytes {
		return 0, kms.Errorf(kms.CodeValidation,
			"Each part of an uploaded backup must have 1 to %d bytes.", ceremony.StagedBytes)
	}
	if err := checkRestoreAllowed(k.FSM.View()); err != nil {
		return 0, err
	}
	if err := k.checkMemory(ctx, q.Stage, demandOfPart(q)); err != nil {
		return 0, err
	}
	if q.Part == 0 { // Only one restore can be staged at a time, so drop the parts left by any other.
		k.dropStagedParts(ctx, func(id fsm.ID) bool { return !strings.HasPrefix(string(id), string(stage[:])) })
	}
	const each = ceremony.StagedBytes / stagedPartSize
	var writing sync.WaitGroup
	var outcomes [each]fsm.Outcome
	var errs [each]error
	for i := 0; len(q.Data) > 0; i++ {
		part := q.Data[:min(len(q.Data), stagedPartSize)]
		q.Data = q.Data[len(part):]
		writing.Go(func() {
			id := stage.PartID(uint32(q.Part*each + i))
			outcomes[i], errs[i] = k.writeParts(ctx, "restore.staged",
				fsm.Write{Kind: fsm.KindStaged, ID: id, Body: part})
		})
	}
	writing.Wait()
	index := uint64(0)
	for i := range outcomes {
		if errs[i] != nil {
			return 0, errs[i]
		}
		index = max(index, outcomes[i].Index)
	}
	return index, nil
}

// parseStage parses name, the hexadecimal id of an uploaded backup. It also checks that the number of parts is in
// range.
func parseStage(name string, parts int) (id fsm.StageID, err error) {
	if raw, err := hex.DecodeString(name); err != nil || copy(id[:], raw) != len(id) || len(raw) != len(id) ||
		parts < 0 || parts > maxStagedParts {
		return id, kms.Errorf(kms.CodeValidation, "The uploaded backup has no such part.")
	}
	return id, nil
}

// write proposes a transaction on the node's own behalf, and returns an error if it was not applied.
func (k *Keeper) write(ctx context.Context, event string, guards []fsm.Guard, writes ...fsm.Write) (fsm.Outcome, error) {
	txn := &fsm.Txn{Event: event, Based: k.LogNow(), Guards: guards, Writes: writes}
	if _, err := rand.Read(txn.ID[:]); err != nil {
		return fsm.Outcome{}, err
	}
	out, err := k.Propose(ctx, txn)
	if err != nil {
		return out, err
	}
	if out.Status != fsm.Applied && out.Status != fsm.Repeated {
		return out, kms.Errorf(kms.CodeConflict, "The cluster rejected the backup: %s.", out.Detail)
	}
	return out, nil
}

// writeParts is like write, but chooses the revisions. It tries again if they have become stale, which happens once
// many uploads have filled the cap on tombstones: each deletion then raises the floor.
func (k *Keeper) writeParts(ctx context.Context, event string, writes ...fsm.Write) (fsm.Outcome, error) {
	for attempt := 1; ; attempt++ {
		v := k.FSM.View()
		for i, w := range writes {
			writes[i].Revision = v.NextRevision(w.Kind, w.ID)
		}

		out, err := k.write(ctx, event, nil, writes...)
		if err == nil || out.Status != fsm.Stale || attempt == maxPartAttempts || k.FSM.Wait(ctx, out.Index) != nil {
			return out, err
		}
	}
}

// RestoreSnapshot implements service.Cluster. It verifies the whole backup and saves the current state before it
// changes anything. approve is nil for a caller without an identity.
func (k *Keeper) RestoreSnapshot(ctx context.Context, q *ceremony.RestoreSnapshotRequest, approve gate.Approve) (
	*ceremony.RestoreSnapshotAnswer, uint64, error) {
	now := k.FSM.View()
	// Should the cluster be initialized after the view was taken, replaceState fails.
	initialized := now.Count(fsm.KindSealConfig) > 0
	var from *stagedBackup
	var err error
	if initialized {
		from, err = k.openStaged(ctx, now, q, false)
	} else {
		from, err = k.checkStaged(ctx, now, q)
	}
	if err != nil {
		return nil, 0, err
	}
	defer from.close()
	if err := k.checkMemoryToUnseal(ctx, q.Stage, from); err != nil {
		return nil, 0, err
	}
	if !initialized {
		from.notes = append(from.notes, k.Backups.noteLater(ctx, from.manifest)...)
	}
	from.keepTokens = !q.EndTokens
	answer, err := k.previewRestore(from)
	switch {
	case err != nil:
		return nil, 0, err
	case q.Drill:
		return answer, k.dropStagedParts(ctx, func(fsm.ID) bool { return true }), nil
	case !differencesAccepted(q, answer):
		return answer, 0, nil
	}
	var fence, guards []fsm.Guard
	if initialized {
		fence, err = k.fence(ctx)
		defer func() {
			if answer == nil || !answer.Restored {
				k.liftFence(ctx, fence)
			}
		}()
		if err == nil {
			// Compare the backup with the current state again, because records may have been created or deleted before
			// k.fence blocked new keys and secrets.
			answer, err = k.previewRestore(from)
		}
		if err != nil || !differencesAccepted(q, answer) {
			return answer, 0, err
		}
		unchanged, err := k.approveRollback(ctx, from.manifest, q.Proof, approve)
		if err != nil {
			return nil, 0, err
		}
		guards = append(guards, unchanged)
		bound := from.catalog.View().RevocationBound()
		from.close() // The state machine is about to build its own copy of the backup's state.
		err = k.savePrevious(ctx, answer)
		if err == nil && k.KeepLeaseBound != nil {
			err = k.KeepLeaseBound(ctx, bound)
		}
		if err != nil {
			return nil, 0, err
		}
	}
	index, err := k.replaceState(ctx, now, from, append(guards, fence...))
	if kms.CodeOf(err) == kms.CodeOutcomeUnknown && answer.PreviousState != "" {
		err = kms.Errorf(kms.CodeOutcomeUnknown, "The restore may have succeeded, in which case all nodes are "+
			"sealed. The previous state is saved on %s as %s.", k.Name, answer.PreviousState).WithCause(err)
	}
	if err != nil {
		return nil, 0, err
	}
	answer.Restored = true
	return answer, index, nil
}

// approveRollback uses the approval of a rollback, if approvals are on. The guard fails if they change afterwards.
func (k *Keeper) approveRollback(ctx context.Context, m *archive.Manifest, proof []byte, approve gate.Approve) (
	fsm.Guard, error) {
	pin, err := k.Catalog.Pin() // approve reads the catalog, which may lag behind the state machine.
	if err != nil {
		return fsm.Guard{}, err
	}
	record, on := pin.View().State().Get(fsm.KindApprovers, fsm.ApproversID)
	pin.Unpin()
	guard := fsm.Guard{Kind: fsm.KindApprovers, ID: fsm.ApproversID}
	if !on {
		return guard, nil
	}
	if approve == nil {
		return guard, kms.Errorf(kms.CodeConflict, "Nothing was restored, because the cluster is now initialized. "+
			"Repeat the command with an operator's credentials.")
	}
	guard.Revision = record.Revision
	return guard, approve(ctx, fmt.Sprintf("Roll the cluster back to %s (index %d.%d), undo all later revocations, "+
		"and destroy all later data after %d days unless it is merged: backup %x",
		m.Time().UTC().Format(time.RFC3339), m.Epoch, m.Index,
		KeepPrevious/(24*time.Hour), sha256.Sum256(proof)))
}

// differencesAccepted reports whether the restore may go ahead: either the cluster is new and so has no list, or the
// caller has accepted the differences in q.
func differencesAccepted(q *ceremony.RestoreSnapshotRequest, answer *ceremony.RestoreSnapshotAnswer) bool {
	return answer.List == "" || q.Revive || q.Agreed == answer.List
}

// IsRekeying reports whether a rekey is pending. It works while the node is sealed.
func IsRekeying(v *fsm.View) (pending bool) {
	v.Ascend(fsm.KindRekey, "", func(fsm.ID, fsm.Record) bool { pending = true; return false })
	return pending
}

// checkRestoreAllowed refuses a restore while a rekey is pending. A restore in the middle of a rekey would leave the
// rekey's beginning and its end in different states.
func checkRestoreAllowed(v *fsm.View) error {
	if IsRekeying(v) {
		return kms.Errorf(kms.CodeConflict, "A rekey is in progress. Run 'lockstep operator rekey finish' or "+
			"'lockstep operator rekey cancel', then try again.")
	}
	if v.Discard().HoldsBackups(v.LogTime()) { // The saved state would contain the old keyring.
		return kms.Errorf(kms.CodeConflict, "The old keyring is being discarded. Try again when 'lockstep operator "+
			"rekey status' shows that it is dropped.")
	}
	return nil
}

// checkSameCluster refuses a backup of another cluster, because nodes, key shares and ciphertexts are bound to their
// cluster.
func (k *Keeper) checkSameCluster(m *archive.Manifest) error {
	bound := k.ClusterID()
	if bound == "" || bound == hex.EncodeToString(m.ClusterID[:]) {
		return nil
	}
	return kms.Errorf(kms.CodeConflict, "This backup is from another cluster, so it cannot be merged into this "+
		"cluster or restored over it. To restore the backup on these machines, stop all nodes, move their data "+
		"directories to a safe place, and start the nodes with empty directories.")
}

// previewRestore reports what restoring the backup would bring back and what would be lost.
func (k *Keeper) previewRestore(from *stagedBackup) (*ceremony.RestoreSnapshotAnswer, error) {
	m := from.manifest
	answer := &ceremony.RestoreSnapshotAnswer{ClusterID: hex.EncodeToString(m.ClusterID[:]), Index: m.Index,
		At: m.Time(), Keys: int(m.Keys), Unreadable: from.unreadable, Notes: append(from.tokenNotes(), from.notes...)}
	answer.Notes = append(answer.Notes, from.approvalNote(k.FSM.View()))
	if warning := from.foreign.Warning(); warning != "" {
		answer.Notes = append([]string{warning}, answer.Notes...)
	}
	if from.catalog == nil { // A new cluster has nothing to compare with.
		return answer, nil
	}
	pin, err := k.Catalog.Pin()
	if err != nil { // The node was sealed in the meantime, and cannot compute the differences.
		return nil, err
	}
	defer pin.Unpin()
	then, now, list := from.catalog.View(), pin.View(), sha256.New()
	revive := func(d ceremony.Difference) {
		fmt.Fprintf(list, "back {%q %q %q}\n", d.What, d.Name, d.How)
		if len(answer.Revived) == maxListedDifferences {
			answer.Others++
		} else {
			answer.Revived = append(answer.Revived, ceremony.Revived{What: d.What, Name: d.Name, How: d.How})
		}
	}
	findRevived(then, now, revive)
	endedTokens := compareTokens(then, now, from.keepTokens, k.Clock(), revive)
	findLost(then, now, func(d ceremony.Difference) {
		fmt.Fprintf(list, "lost {%q %q %q}\n", d.What, d.Name, d.How)
		if len(answer.Lost) == maxListedDifferences {
			answer.OthersLost++
		} else {
			answer.Lost = append(answer.Lost, d)
		}
	})
	if c, err := now.SealConfig(); err == nil && c.SetID != m.SetID {
		answer.Revived = append(answer.Revived, ceremony.Revived{
			What: "key shares", Name: fmt.Sprintf("%d of %d", m.Threshold, m.Shares),
			How: "that a rekey replaced become valid again: rekey after the restore",
		})
		list.Write(c.SetID[:])
	}
	answer.List = hex.EncodeToString(list.Sum(nil)[:16]) // Even an empty list needs consent: it omits many changes.
	answer.Notes = append(answer.Notes, findWarnings(then, now)...)
	// Ended tokens need no consent: clients can log in again, and every login would change the list.
	listed := min(len(endedTokens), maxListedDifferences-len(answer.Lost))
	answer.Lost = append(answer.Lost, endedTokens[:listed]...)
	answer.OthersLost += len(endedTokens) - listed
	// If the node was sealed during the comparison, wiped records would have looked unchanged.
	return answer, pin.Err()
}

func (k *Keeper) isInitialized() bool { return k.FSM.View().Count(fsm.KindSealConfig) > 0 }

// replaceState replaces the cluster's state with an uploaded backup. The parameter now is a view of the
// state to be replaced. replaceState fails if the cluster was initialized or restored since that view, or if a rekey
// was begun or finished.
func (k *Keeper) replaceState(ctx context.Context, now *fsm.View, from *stagedBackup, guards []fsm.Guard) (
	uint64, error) {
	var random [4]byte
	if _, err := rand.Read(random[:]); err != nil {
		return 0, err
	}
	s := fsm.Switch{Stage: from.id, Parts: from.parts, Hash: from.manifest.Hash}
	s.Epoch = fsm.NextEpoch(k.Clock(), binary.LittleEndian.Uint32(random[:]), now.Epoch(), from.manifest.Epoch)
	writes := []fsm.Write{{Kind: fsm.KindRestore, ID: fsm.SwitchID,
		Revision: now.NextRevision(fsm.KindRestore, fsm.SwitchID), Body: s.Encode()}}
	if from.keepTokens {
		w, err := catalog.KeepTokens(now, s.Epoch, from.tokensSince)
		if err != nil {
			return 0, err
		}
		writes = append(writes, w)
	}
	unchanged := []fsm.Ref{{Kind: fsm.KindSealConfig, ID: seal.RecordID}, {Kind: fsm.KindRestore, ID: fsm.SwitchID}}
	// A cluster without keys has no catalog, and no rekey to guard against.
	if pin, err := k.Catalog.Pin(); err == nil {
		unchanged = append(unchanged, pin.View().IDs().Rekey())
		pin.Unpin()
	} else if k.isInitialized() {
		return 0, err
	}
	for _, ref := range unchanged {
		revision, live := now.Revision(ref.Kind, ref.ID)
		if !live {
			revision = 0
		}
		guards = append(guards, fsm.Guard{Kind: ref.Kind, ID: ref.ID, Revision: revision})
	}
	nodes, nodeGuards := membership.KeepMerged(k.FSM.View(), from.merged, s.Epoch)
	out, err := k.write(ctx, "cluster.restored", append(guards, nodeGuards...), append(writes, nodes...)...)
	if kms.CodeOf(err) != kms.CodeOutcomeUnknown {
		return out.Index, err
	}
	// Replacing a large state can take longer than the proposal's timeout. Wait until the state has the epoch number
	// s.Epoch, which shows that the restore was applied.
	feed := k.FSM.Subscribe(1)
	defer feed.Close()
	for {
		b, ended := feed.Next(ctx)
		if ended != nil {
			return 0, err
		}
		if b.View.Epoch() == s.Epoch {
			return b.View.Index(), nil
		}
	}
}

// DropAbandoned cleans up after restores that were never finished. It unblocks the writes that such a restore had
// blocked, and deletes an uploaded backup that is more than a day old. The leader calls it periodically.
func (k *Keeper) DropAbandoned(ctx context.Context) error {
	k.liftAbandonedFence(ctx)
	abandoned := false
	k.FSM.View().Ascend(fsm.KindStaged, "", func(_ fsm.ID, first fsm.Record) bool {
		abandoned = k.LogNow()-first.Stamp > abandonedAfter.Milliseconds()
		return false
	})
	if abandoned || k.idleUploadBlocksWrites() {
		k.dropStagedParts(ctx, func(fsm.ID) bool { return true })
	}
	return nil
}

// dropStage deletes all parts of the uploaded backup with the given name.
func (k *Keeper) dropStage(ctx context.Context, name string) {
	if stage, err := parseStage(name, 0); err == nil {
		k.dropStagedParts(ctx, func(id fsm.ID) bool { return strings.HasPrefix(string(id), string(stage[:])) })
	}
}

// dropStagedParts deletes those parts of uploaded backups that the filter function selects. It returns the log index of
// the last deletion.
func (k *Keeper) dropStagedParts(ctx context.Context, which func(fsm.ID) bool) (index uint64) {
	v := k.FSM.View()
	if v.Count(fsm.KindStaged) == 0 {
		return 0
	}
	var writes []fsm.Write
	v.Ascend(fsm.KindStaged, "", func(id fsm.ID, _ fsm.Record) bool {
		if which(id) {
			writes = append(writes, fsm.Write{Kind: fsm.KindStaged, ID: id, Delete: true, Body: []byte{0}})
		}
		return true
	})
	if len(writes) > 0 {
		writes = append(writes, fsm.Write{Kind: fsm.KindRestore, ID: fsm.BroughtID, Body: []byte{0}})
	}
	for len(writes) > 0 {
		some := writes[:min(len(writes), fsm.MaxWrites)]
		writes = writes[len(some):]
		out, err := k.writeParts(ctx, "restore.dropped", some...)
		if err != nil {
			k.Logger.WarnContext(ctx, "the staged parts of a backup could not be removed; the next restore will "+
				"remove them", "error", err)
			return index
		}
		index = out.Index
	}
	return index
}
