package backup_test

import (
	"bytes"
	"context"
	"encoding/hex"
	"io"
	"log/slog"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// world is a single-node cluster with a backup of itself.
type world struct {
	t *testing.T
	*servicetest.Cluster
	node   *servicetest.Node
	keeper *backup.Keeper
	key    string
	saved  *archive.File

	beforeSwitch func() // runs after the restore is decided and before it is proposed
}

func newWorld(t *testing.T) *world {
	t.Helper()
	return worldAt(t, fsm.NewestLevel)
}

func worldAt(t *testing.T, level uint32) *world {
	t.Helper()
	w := worldOf(t, clusterAt(t, level))
	w.key = w.node.CreateKey(w.Root)
	w.saved = w.save()
	return w
}

func worldOf(t *testing.T, c *servicetest.Cluster) *world {
	w := &world{t: t, Cluster: c, beforeSwitch: func() {}}
	w.node = w.Node(servicetest.Options{Regions: []string{"us-east-1", "eu-west-1"}})
	id := w.node.Catalog.View().ClusterID()
	w.keeper = &backup.Keeper{
		FSM: w.node.FSM, Catalog: w.node.Catalog, LogNow: w.Now, ClusterID: func() string { return id },
		Propose: func(_ context.Context, txn *fsm.Txn) (fsm.Outcome, error) {
			if txn.Event == "cluster.restored" {
				w.beforeSwitch()
			}
			return w.Commit(txn)[0], nil
		},
		Name: w.node.Name, Version: "test", Partition: "aws", AllowUnlocked: true, Logger: slog.New(slog.DiscardHandler),
		Clock:       w.Now,
		MarksFile:   filepath.Join(t.TempDir(), "marks"),
		PreviousDir: filepath.Join(t.TempDir(), "before-restore"),
		OldestTimes: func() (int64, int64, error) { return 0, 0, nil },
	}
	w.node.SetFaults(servicetest.Faults{ReadStaged: w.keeper.ReadStaged, Restore: w.keeper.RestoreSnapshot,
		BeforePropose: w.keepRecordsOld})
	return w
}

func (w *world) save() *archive.File {
	w.t.Helper()
	var b bytes.Buffer
	if _, err := w.keeper.Write(&b); err != nil {
		w.t.Fatal(err)
	}
	f, err := archive.Open(bytes.NewReader(b.Bytes()), int64(b.Len()))
	if err != nil {
		w.t.Fatal(err)
	}
	return f
}

// stage uploads the backup to the cluster under a name.
func (w *world) stage(name byte) error {
	w.t.Helper()
	state, err := io.ReadAll(w.saved.Snapshot())
	if err != nil {
		w.t.Fatal(err)
	}
	_, err = w.keeper.StageSnapshot(w.t.Context(), &ceremony.StageSnapshotRequest{Stage: stage(name), Data: state})
	return err
}

func stage(name byte) string { return hex.EncodeToString(bytes.Repeat([]byte{name}, 16)) }

func (w *world) restore(name byte) error {
	w.t.Helper()
	answer, err := w.agreeing(name, "")
	if err == nil && len(answer.Lost)+len(answer.Revived) == 0 {
		answer, err = w.agreeing(name, answer.List)
	}
	if err == nil && !answer.Restored {
		w.t.Fatalf("%+v", answer)
	}
	return err
}

// agreeing restores the staged backup, confirming the differences identified by list.
func (w *world) agreeing(name byte, list string) (*ceremony.RestoreSnapshotAnswer, error) {
	answer, _, err := w.keeper.RestoreSnapshot(w.t.Context(), &ceremony.RestoreSnapshotRequest{Stage: stage(name),
		Parts: 1, Proof: w.saved.Proof, KeyShares: []kms.SensitiveString{w.KeyShare()}, Agreed: list}, nil)
	return answer, err
}

func (w *world) rekey() (*ceremony.RekeyAnswer, error) {
	answer, err := w.node.Do(w.Root, kms.OpRekey, &ceremony.RekeyRequest{Shares: 1, Threshold: 1, KeyShares: []kms.SensitiveString{w.KeyShare()}})
	if err != nil {
		return nil, err
	}
	return answer.(*ceremony.RekeyAnswer), nil
}

func (w *world) finish(made *ceremony.RekeyAnswer) error {
	_, err := w.node.Do(w.Root, kms.OpRekeyFinish, &ceremony.KeySharesRequest{KeyShares: made.Shares})
	return err
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// Each ceremony is started while each other ceremony is in progress. The later ceremony must be refused with advice on
// how to proceed, and must change nothing.
func TestCeremoniesDoNotRunThroughEachOther(t *testing.T) {
	for name, tt := range map[string]struct {
		run  func(w *world) error
		says string
	}{
		"a restore while a rekey is under way": {func(w *world) error {
			_, err := w.rekey()
			w.must(err)
			return w.stage(1)
		}, "rekey cancel"},
		"a rekey that began while the backup came": {func(w *world) error {
			w.must(w.stage(1))
			w.Advance(time.Hour) // The operator takes time to consider what would come back.
			_, err := w.rekey()
			w.must(err)
			return w.restore(1)
		}, "rekey cancel"},
		"a rekey that begins while the restore is decided": {func(w *world) error {
			w.must(w.stage(1))
			w.Advance(time.Hour)
			w.beforeSwitch = func() {
				_, err := w.rekey()
				w.must(err)
			}
			return w.restore(1)
		}, "rejected the backup"},
		"a rekey that is finished while the restore is decided": {func(w *world) error {
			w.must(w.stage(1))
			w.Advance(time.Hour)
			w.beforeSwitch = func() {
				made, err := w.rekey()
				w.must(err)
				w.must(w.finish(made))
			}
			return w.restore(1)
		}, "rejected the backup"},
		"a rekey while a backup is being restored": {func(w *world) error {
			w.must(w.stage(1))
			_, err := w.rekey()
			return err
		}, "A backup is being restored"},
		"a restore after another one was begun": {func(w *world) error {
			w.must(w.stage(1))
			w.must(w.stage(2))
			return w.restore(1)
		}, "another restore or merge has started"},
		"two restores that are decided at once": {func(w *world) error {
			w.must(w.stage(1))
			w.beforeSwitch = func() {
				w.beforeSwitch = func() {}
				w.must(w.restore(1))
			}
			return w.restore(1)
		}, "rejected the backup"},
		"a backup while a rekey is finished": {func(w *world) error {
			made, err := w.rekey()
			w.must(err)
			_, err = w.keeper.Write(writer(sync.OnceFunc(func() { w.must(w.finish(made)) })))
			return err
		}, "save the backup again"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			if err := tt.run(w); err == nil || !strings.Contains(err.Error(), tt.says) {
				t.Errorf("%v", err)
			}
		})
	}
}

// writer is an io.Writer that calls itself on every write.
type writer func()

func (w writer) Write(b []byte) (int, error) {
	w()
	return len(b), nil
}

// An abandoned restore does not block other ceremonies for long, and a finished rekey does not block a restore.
func TestCeremoniesFollowEachOther(t *testing.T) {
	w := newWorld(t)
	w.must(w.stage(1))
	w.Advance(11 * time.Minute)
	_, err := w.rekey()
	w.must(err)
	during := w.save()
	_, err = w.node.Do(w.Root, kms.OpRekeyCancel, &kms.Empty{})
	w.must(err)
	w.saved = during
	w.must(w.stage(2))
	w.must(w.restore(2))
	for !w.node.Catalog.Sealed() { // A node seals itself after a restore.
		runtime.Gosched()
	}
	w.node.Unseal()
	answer, err := w.node.Do(w.Root, kms.OpRekeyStatus, &kms.Empty{})
	w.must(err)
	if s := answer.(*ceremony.RekeyStatusAnswer); s.Pending != nil {
		t.Errorf("the rekey that was cancelled is back: %+v", s.Pending)
	}
}

// A backup that is made while another backup is being restored contains none of the staged parts.
func TestBackupDuringARestore(t *testing.T) {
	w := newWorld(t)
	w.must(w.stage(1))
	during := w.save()
	w.must(during.Verify())
	if a, b := during.Manifest, w.saved.Manifest; a.Records != b.Records || a.Size > b.Size+1000 {
		t.Errorf("%d records in %d bytes, without the restore %d in %d", a.Records, a.Size, b.Records, b.Size)
	}
	w.must(w.restore(1))
}

// Confirming a restore covers only the differences that were shown, not anything that was revoked afterwards.
func TestAgreementToARestore(t *testing.T) {
	w := newWorld(t)
	other := w.node.CreateKey(w.Root)
	w.saved = w.save()
	disable := func(key string) {
		t.Helper()
		_, err := w.node.Do(w.Root, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
		w.must(err)
	}
	disable(w.key)
	w.must(w.stage(1))
	list := ""
	for shown := 1; shown <= 2; shown++ {
		answer, err := w.agreeing(1, list)
		w.must(err)
		if answer.Restored || len(answer.Revived) != shown || answer.List == list {
			t.Fatalf("with %d keys disabled, and %q agreed to: %+v", shown, list, answer)
		}
		list = answer.List
		if shown == 1 {
			disable(other)
		}
	}
	if answer, err := w.agreeing(1, list); err != nil || !answer.Restored {
		t.Errorf("what was agreed to is not done: %+v, %v", answer, err)
	}
}

// The data that a drill writes to the log remains after its parts are dropped, so the destruction status of deleted
// keys must account for it.
func TestDrillIsRemembered(t *testing.T) {
	w := newWorld(t)
	if at := w.State().BroughtAt(); at != 0 {
		t.Errorf("before: %d", at)
	}
	w.must(w.stage(1))
	begun := w.State().BroughtAt()
	w.Advance(time.Hour)
	_, _, err := w.keeper.RestoreSnapshot(t.Context(), &ceremony.RestoreSnapshotRequest{Stage: stage(1),
		Parts: 1, Proof: w.saved.Proof, KeyShares: []kms.SensitiveString{w.KeyShare()}, Drill: true}, nil)
	w.must(err)
	done := w.State().BroughtAt()
	w.Advance(10 * 24 * time.Hour)
	w.DropTombstones()
	if at := w.State().BroughtAt(); begun == 0 || done <= begun || at != done {
		t.Errorf("begun at %d, done at %d, remembered as %d", begun, done, at)
	}
}

// A node that is sealed during the call cannot tell what would come back, and must not report that nothing would.
func TestRestoreAtANodeThatWasSealedMeanwhile(t *testing.T) {
	w := newWorld(t)
	w.must(w.stage(1))
	w.node.Catalog.Seal()
	if answer, err := w.agreeing(1, ""); kms.CodeOf(err) != kms.CodeSealed {
		t.Fatalf("%+v, %v", answer, err)
	}
}
