// Package backup saves the state of a cluster as a backup, and restores a backup.
//
// It promises that a restore changes nothing before the backup's own key shares have opened it, down to every record. A restore is one
// command of the log: whatever fails in between, every node has the old state or the restored one. See package backup for the file, and
// fsm/restore.go for what a restore keeps.
package backup

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

const (
	stagedPart = 128_000 // bytes of a record of a staged state
	maxStaged  = 1 << 20 // parts: more than fit into a node's memory
	maxListed  = 1000    // differences in each list of an answer

	abandonedAfter = 24 * time.Hour
)

// Keeper does so on one node. It implements what gate.Cluster says of snapshots, and is safe for concurrent use.
type Keeper struct {
	FSM     *fsm.FSM
	Catalog *catalog.Catalog
	Propose func(context.Context, *fsm.Txn) (fsm.Outcome, error) // errors are *kms.Error
	LogNow  func() int64
	Clock   func() int64 // the voters' clocks, in ms; unlike log time they come back after a jump
	// ClusterID returns the cluster that the node's data directory belongs to, "" while that is open.
	ClusterID func() string
	Reach     func() (log, snapshots int64, err error) // how far back Raft's go on this node, in log time; 0: there is none
	Backups   *Schedule                                // nil when this node makes none

	Name, Version, Partition string
	PreviousDir              string // where the state is saved before a restore; made when it is needed
	AllowUnlocked            bool
	Logger                   *slog.Logger
}

// SaveSnapshot implements gate.Cluster. The backup is written while it is read, of the state that the node has then.
func (k *Keeper) SaveSnapshot() *ceremony.SnapshotAnswer {
	return &ceremony.SnapshotAnswer{Content: func(w io.Writer) error {
		_, err := k.Write(w)
		return err
	}}
}

// Copies implements gate.Cluster.
func (k *Keeper) Copies() ceremony.Copies {
	c := ceremony.Copies{Node: k.Name}
	var err error
	if c.Log, c.Snapshots, err = k.Reach(); err != nil {
		k.Logger.Warn("it cannot be said how far back the log and the snapshots of this node go", "error", err)
		c.Trouble = true
	}
	if c.Previous, err = k.previousStates(); err != nil {
		k.Logger.Warn("the states that were saved before restores cannot be listed", "error", err)
		c.Trouble = true
	}
	k.Backups.reach(&c)
	return c
}

func (k *Keeper) Write(w io.Writer) (*archive.Manifest, error) {
	return archive.Write(w, k.FSM.View(), time.Now(), k.Name, k.Version, k.Catalog.BackupMAC)
}

// StageSnapshot implements gate.Cluster.
func (k *Keeper) StageSnapshot(ctx context.Context, q *ceremony.StageSnapshotRequest) (uint64, error) {
	stage, err := stageOf(q.Stage, q.Part)
	if err != nil {
		return 0, err
	}
	if len(q.Data) == 0 || len(q.Data) > ceremony.StagedBytes {
		return 0, kms.Errorf(kms.CodeValidation, "A part of a staged state has 1 to %d bytes.", ceremony.StagedBytes)
	}
	if err := mayBegin(k.FSM.View()); err != nil {
		return 0, err
	}
	if q.Part == 0 { // one restore at a time: what another one left is in its way
		k.drop(ctx, func(id fsm.ID) bool { return !strings.HasPrefix(string(id), string(stage[:])) })
	}
	const each = ceremony.StagedBytes / stagedPart
	var writing sync.WaitGroup
	var outcomes [each]fsm.Outcome
	var errs [each]error
	for i := 0; len(q.Data) > 0; i++ {
		part := q.Data[:min(len(q.Data), stagedPart)]
		q.Data = q.Data[len(part):]
		writing.Go(func() {
			id := stage.PartID(uint32(q.Part*each + i))
			outcomes[i], errs[i] = k.write(ctx, "restore.staged", nil,
				fsm.Write{Kind: fsm.KindStaged, ID: id, Revision: k.FSM.View().NextRevision(fsm.KindStaged, id), Body: part})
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

// stageOf reads the name of a stage, and bounds the number of its parts.
func stageOf(name string, parts int) (id fsm.StageID, err error) {
	if raw, err := hex.DecodeString(name); err != nil || copy(id[:], raw) != len(id) || len(raw) != len(id) || parts < 0 || parts > maxStaged {
		return id, kms.Errorf(kms.CodeValidation, "There is no such part of a staged state.")
	}
	return id, nil
}

// write proposes a transaction of the node's own, and refuses an outcome that did not apply.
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
		return out, kms.Errorf(kms.CodeConflict, "The cluster did not take it: %s.", out.Detail)
	}
	return out, nil
}

// RestoreSnapshot implements gate.Cluster. Everything is verified, and the present state is saved, before anything is
// changed.
func (k *Keeper) RestoreSnapshot(ctx context.Context, q *ceremony.RestoreSnapshotRequest) (*ceremony.RestoreSnapshotAnswer, uint64, error) {
	now := k.FSM.View()
	from, err := k.openStaged(ctx, now, q, false)
	if err != nil {
		return nil, 0, err
	}
	defer from.Seal()
	answer, err := k.judge(from)
	switch {
	case err != nil:
		return nil, 0, err
	case q.Drill:
		return answer, k.drop(ctx, func(fsm.ID) bool { return true }), nil
	case !agrees(q, answer):
		return answer, 0, nil
	}
	var fence []fsm.Guard
	if k.hasKeys() {
		fence, err = k.fence(ctx)
		defer func() {
			if answer == nil || !answer.Restored {
				k.lift(ctx, fence)
			}
		}()
		if err == nil {
			answer, err = k.judge(from) // More may have been made or taken away before the fence stood.
		}
		if err != nil || !agrees(q, answer) {
			return answer, 0, err
		}
		if err := k.savePrevious(ctx, answer); err != nil {
			return nil, 0, err
		}
	}
	to := fsm.Switch{Stage: from.id, Parts: from.parts, Hash: from.manifest.Hash}
	index, err := k.switchTo(ctx, now, to, from.manifest.Epoch, fence)
	if kms.CodeOf(err) == kms.CodeOutcomeUnknown && answer.PreviousState != "" {
		err = kms.Errorf(kms.CodeOutcomeUnknown, "The restore may have taken place: then all nodes are sealed. "+
			"The state before it is saved on %s as %s.", k.Name, answer.PreviousState).WithCause(err)
	}
	if err != nil {
		return nil, 0, err
	}
	answer.Restored = true
	return answer, index, nil
}

// agrees reports whether the request agrees to everything that the answer lists.
func agrees(q *ceremony.RestoreSnapshotRequest, answer *ceremony.RestoreSnapshotAnswer) bool {
	return answer.List == "" || q.Revive || q.Agreed == answer.List
}

// mayBegin refuses a restore that the cluster's level does not allow, and one while key shares are being replaced: of these the state before and
// the restored one would know different halves.
func mayBegin(v *fsm.View) error {
	if err := level.Allow(v, level.Restores); err != nil {
		return err
	}
	rekeying := false
	v.Ascend(fsm.KindRekey, "", func(fsm.ID, fsm.Record) bool { rekeying = true; return false })
	if rekeying {
		return kms.Errorf(kms.CodeConflict, "New key shares are to take over: 'lockstep operator rekey finish' or "+
			"'lockstep operator rekey cancel' ends that. Then try again.")
	}
	return nil
}

// mayRestore refuses another cluster's state: nodes, shares and ciphertexts are bound to the cluster.
func (k *Keeper) mayRestore(m *archive.Manifest) error {
	bound := k.ClusterID()
	if bound == "" || bound == hex.EncodeToString(m.ClusterID[:]) {
		return nil
	}
	return kms.Errorf(kms.CodeConflict, "This backup is of another cluster, so it cannot be merged, or restored over "+
		"this one. To restore it on these machines, stop all nodes, move their data directories away, keep them, "+
		"and start the nodes with empty ones.")
}

// judge says what a restore of the backup would bring back, and what it would lose.
func (k *Keeper) judge(from *staged) (*ceremony.RestoreSnapshotAnswer, error) {
	m, then := from.manifest, from.View()
	answer := &ceremony.RestoreSnapshotAnswer{ClusterID: hex.EncodeToString(m.ClusterID[:]), Index: m.Index,
		At: m.Time(), Keys: int(m.Keys), Unreadable: then.Unreadable()}
	if !k.hasKeys() { // A new cluster has nothing to compare with.
		return answer, nil
	}
	hold, err := k.Catalog.Hold()
	if err != nil { // A node that was sealed meanwhile cannot say what would change.
		return nil, err
	}
	defer hold.Release()
	now, list := hold.View(), sha256.New()
	revived(then, now, func(d ceremony.Difference) {
		fmt.Fprintf(list, "back %q\n", d)
		if len(answer.Revived) == maxListed {
			answer.Others++
		} else {
			answer.Revived = append(answer.Revived, ceremony.Revived(d))
		}
	})
	lost(then, now, func(d ceremony.Difference) {
		fmt.Fprintf(list, "lost %q\n", d)
		if len(answer.Lost) == maxListed {
			answer.OthersLost++
		} else {
			answer.Lost = append(answer.Lost, d)
		}
	})
	if c, _, err := now.SealConfig(); err == nil && c.SetID != m.SetID {
		answer.Revived = append(answer.Revived, ceremony.Revived{
			What: "key shares", Name: fmt.Sprintf("%d of %d", m.Threshold, m.Shares),
			How: "from before the last rekey open the cluster again: rekey after the restore",
		})
		list.Write(c.SetID[:])
	}
	if len(answer.Revived)+len(answer.Lost) > 0 {
		answer.List = hex.EncodeToString(list.Sum(nil)[:16])
	}
	return answer, hold.Err() // Records that were wiped meanwhile would have passed for unchanged.
}

func (k *Keeper) hasKeys() bool { return k.FSM.View().Count(fsm.KindSealConfig) > 0 }

// switchTo replaces the state by the staged one. Nobody may have initialized or restored the cluster, or begun or finished a rekey meanwhile.
func (k *Keeper) switchTo(ctx context.Context, now *fsm.View, s fsm.Switch, epoch uint64, guards []fsm.Guard) (
	uint64, error) {
	var random [4]byte
	if _, err := rand.Read(random[:]); err != nil {
		return 0, err
	}
	s.Epoch = fsm.NextEpoch(k.Clock(), binary.LittleEndian.Uint32(random[:]), now.Epoch(), epoch)
	unchanged := []fsm.Ref{{Kind: fsm.KindSealConfig, ID: seal.RecordID}, {Kind: fsm.KindRestore, ID: fsm.SwitchID}}
	if hold, err := k.Catalog.Hold(); err == nil { // a cluster without keys has no shares to replace
		unchanged = append(unchanged, hold.View().IDs().Rekey())
		hold.Release()
	} else if k.hasKeys() {
		return 0, err
	}
	for _, ref := range unchanged {
		revision, live := now.Revision(ref.Kind, ref.ID)
		if !live {
			revision = 0
		}
		guards = append(guards, fsm.Guard{Kind: ref.Kind, ID: ref.ID, Revision: revision})
	}
	out, err := k.write(ctx, "cluster.restored", guards,
		fsm.Write{Kind: fsm.KindRestore, ID: fsm.SwitchID, Revision: now.NextRevision(fsm.KindRestore, fsm.SwitchID), Body: s.Encode()})
	if kms.CodeOf(err) != kms.CodeOutcomeUnknown {
		return out.Index, err
	}
	// To apply it takes longer than an answer may when the state is large.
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

// DropAbandoned deletes the parts of a restore that nobody went on with for a day. The leader calls it again and again.
func (k *Keeper) DropAbandoned(ctx context.Context) error {
	k.liftAbandoned(ctx)
	abandoned := false
	k.FSM.View().Ascend(fsm.KindStaged, "", func(_ fsm.ID, first fsm.Record) bool {
		abandoned = k.LogNow()-first.Stamp > abandonedAfter.Milliseconds()
		return false
	})
	if abandoned {
		k.drop(ctx, func(fsm.ID) bool { return true })
	}
	return nil
}

// dropStage deletes the parts of one stage.
func (k *Keeper) dropStage(ctx context.Context, name string) {
	if stage, err := stageOf(name, 0); err == nil {
		k.drop(ctx, func(id fsm.ID) bool { return strings.HasPrefix(string(id), string(stage[:])) })
	}
}

// drop deletes staged parts, and returns the index of the last deletion.
func (k *Keeper) drop(ctx context.Context, which func(fsm.ID) bool) (index uint64) {
	v := k.FSM.View()
	if v.Count(fsm.KindStaged) == 0 {
		return 0
	}
	var writes []fsm.Write
	v.Ascend(fsm.KindStaged, "", func(id fsm.ID, _ fsm.Record) bool {
		if which(id) {
			writes = append(writes, fsm.Write{Kind: fsm.KindStaged, ID: id, Revision: v.NextRevision(fsm.KindStaged, id), Delete: true, Body: []byte{0}})
		}
		return true
	})
	if len(writes) > 0 {
		writes = append(writes, fsm.Write{Kind: fsm.KindRestore, ID: fsm.BroughtID, Revision: v.NextRevision(fsm.KindRestore, fsm.BroughtID), Body: []byte{0}})
	}
	for len(writes) > 0 {
		some := writes[:min(len(writes), fsm.MaxWrites)]
		writes = writes[len(some):]
		out, err := k.write(ctx, "restore.dropped", nil, some...)
		if err != nil {
			k.Logger.WarnContext(ctx, "the staged parts of a backup could not be dropped; the next restore does it", "error", err)
			return index
		}
		index = out.Index
	}
	return index
}
