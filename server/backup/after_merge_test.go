package backup_test

import (
	"context"
	"slices"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/gate"
)

type afterMerges struct {
	gate.Cluster
	complete []bool
}

func (a *afterMerges) AfterMerge(_ context.Context, _ *fsm.View, complete bool) error {
	a.complete = append(a.complete, complete)
	return nil
}

func TestOnlyACompleteMergeSettlesABackup(t *testing.T) {
	w := newWorld(t)
	seen := &afterMerges{Cluster: w.node.Service.Cluster}
	w.node.Service.Cluster = seen
	for _, q := range []ceremony.MergeSnapshotRequest{{DryRun: true}, {Yes: true, Keys: []string{w.key}}, {Yes: true}} {
		_, err := w.tryMerge(w.saved, q)
		w.must(err)
	}
	if !slices.Equal(seen.complete, []bool{false, true}) {
		t.Errorf("got %v", seen.complete)
	}
}
