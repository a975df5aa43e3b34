package backup_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service"
)

type afterMerges struct {
	service.Cluster
	complete []bool
}

func (a *afterMerges) AfterMerge(_ context.Context, _ *fsm.View, complete bool) {
	a.complete = append(a.complete, complete)
}

func TestOnlyACompleteMergeSettlesABackup(t *testing.T) {
	w := newWorld(t)
	seen := &afterMerges{Cluster: w.node.Service.Controls.Cluster}
	w.node.Service.Controls.Cluster = seen
	for _, q := range []ceremony.MergeSnapshotRequest{{DryRun: true}, {Yes: true, Keys: []string{w.key}}, {Yes: true}} {
		_, err := w.tryMerge(w.saved, q)
		w.must(err)
	}
	if !slices.Equal(seen.complete, []bool{false, true}) {
		t.Errorf("got %v", seen.complete)
	}
}

func TestMarksNeitherStopNorSurviveARestore(t *testing.T) {
	w := newWorld(t)
	marked := func() bool { _, ok := w.State().Get(fsm.KindRestore, "backups"); return ok }
	w.beforeSwitch = func() { w.keeper.AfterMerge(t.Context(), w.State(), true) }
	if w.beforeSwitch(); !marked() {
		t.Fatal("no marks were written")
	}
	w.saved = w.save()
	w.must(w.stage(1))
	if w.must(w.restore(1)); marked() {
		t.Error("the marks survived")
	}
}

// A revert begins no epoch, so both histories use the same version numbers.
func TestMergeAfterARevert(t *testing.T) {
	w := newWorld(t)
	w.putSecret("kv/one", "old")
	w.putSecret("kv/both", "old")
	lost := worldOf(t, w.Fork(t))
	lost.Advance(time.Minute)
	lost.putSecret("kv/one", "lost")
	lost.putSecret("kv/both", "lost")
	lost.putSecret("kv/new", "lost")
	w.Advance(40 * day)
	w.putSecret("kv/both", "ours")
	rotated := [][]byte{lost.rotate(w.key), w.rotate(w.key)}
	lists(t, w.merge(lost.save()).Left)
	w.decrypts("", rotated...)
	w.secretIs("kv/one", "old", "lost")
	w.secretIs("kv/both", "old", "ours", "lost", "ours")
	w.secretIs("kv/new", "lost")
}

func TestMergeFromALaterEpoch(t *testing.T) {
	w := newWorld(t)
	lost := worldOf(t, w.Fork(t))
	lost.saved = lost.save()
	lost.rollBack()
	lost.putSecret("kv/new", "lost")
	rotated := lost.rotate(w.key)
	lists(t, w.merge(lost.save()).Left)
	w.decrypts("", rotated)
	w.secretIs("kv/new", "lost")
}
