package backup_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/memory"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

const mib = 1 << 20

// limitFollower gives the cluster a node with plenty of memory, and one with the given budget.
func (w *world) limitFollower(b memory.Budget) {
	w.keeper.Budgets = func(context.Context) (map[string]memory.Budget, bool) {
		return map[string]memory.Budget{"large": {Soft: 1 << 60, Hard: 1 << 60}, "small": b}, true
	}
}

func (w *world) wantShortOfMemory(err error, want string) {
	w.t.Helper()
	if kms.CodeOf(err) != kms.CodeLimitExceeded || !strings.Contains(err.Error(), want+" MiB on node small.") {
		w.t.Errorf("got %v, want a refusal with %q that names the small node", err, want)
	}
	if got := w.State().StagedBytes(); got != 0 {
		w.t.Errorf("%d bytes are still staged, want none", got)
	}
}

func TestUploadMustFitIntoEveryNode(t *testing.T) {
	type part = ceremony.StageSnapshotRequest
	cgroup := memory.Budget{Used: 100 * mib, Soft: 230 * mib, Hard: 230 * mib}
	runtimeOnly := memory.Budget{Used: 100 * mib, Soft: 230 * mib, Hard: 1 << 40}

	for name, row := range map[string]struct {
		budget  memory.Budget
		part    part
		refusal string
	}{
		"restore that fits":       {cgroup, part{Size: 90 * mib}, ""},
		"large restore":           {cgroup, part{Size: 100 * mib}, "This backup needs a memory limit of 320"},
		"many records":            {cgroup, part{Size: 90 * mib, Records: 10_000}, "320"},
		"drill that fits":         {cgroup, part{Size: 80 * mib, Drill: true}, ""},
		"large drill":             {cgroup, part{Size: 100 * mib, Drill: true}, "320"},
		"restore with GOMEMLIMIT": {runtimeOnly, part{Size: 500 * mib}, ""},
		"drill with GOMEMLIMIT":   {runtimeOnly, part{Size: 100 * mib, Drill: true}, "320"},
		"last part that fits":     {cgroup, part{Part: 149}, ""},
		"first part that cannot":  {cgroup, part{Part: 150}, "so far need a memory limit of 320"},
		"small backup, full node": {memory.Budget{Used: mib}, part{Size: mib, Drill: true}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.must(w.stage(1))
			w.limitFollower(row.budget)
			row.part.Stage = stage(1)
			row.part.Data = []byte{1}

			_, err := w.keeper.StageSnapshot(t.Context(), &row.part)
			if row.refusal == "" {
				w.must(err)
			} else {
				w.wantShortOfMemory(err, row.refusal)
			}
		})
	}
}

func TestMergeNeedsMemoryForWhatItAdds(t *testing.T) {
	w := newWorld(t)
	for i := range 160 {
		w.putSecret(fmt.Sprint("kv/", i), strings.Repeat("x", 30_000))
	}
	later := w.rollBack()
	w.limitFollower(memory.Budget{Soft: 10 * mib, Hard: 10 * mib})

	_, err := w.tryMerge(later, ceremony.MergeSnapshotRequest{Yes: true})
	w.wantShortOfMemory(err, "64")

	_, err = w.tryMerge(later, ceremony.MergeSnapshotRequest{Yes: true, Secrets: []string{"kv/0"}})
	w.must(err)
}

func TestRestoreChecksTheMemoryForAnUnannouncedBackup(t *testing.T) {
	w := newWorld(t)
	for i := range 160 {
		w.putSecret(fmt.Sprint("kv/", i), strings.Repeat("x", 30_000))
	}
	q := w.stageForRestore(w.save())
	w.limitFollower(memory.Budget{Soft: mib, Hard: mib})

	_, _, err := w.keeper.RestoreSnapshot(t.Context(), q, nil)
	w.wantShortOfMemory(err, "64")
}

func TestRestoreNeedsMemoryToUnsealThePolicies(t *testing.T) {
	w := newWorld(t)
	policy := kms.PolicyDocument(fmt.Sprintf(`{"Statement":{"Sid":"%030000d","Effect":"Allow",`+
		`"Principal":{"AWS":"*"},"Action":"kms:*","Resource":"*"}}`, 0))
	for range 160 {
		w.do(kms.OpCreateKey, &kms.CreateKeyRequest{Policy: policy})
	}
	q := w.stageForRestore(w.save())
	w.limitFollower(memory.Budget{Soft: 24 * mib, Hard: 24 * mib, Empty: true}) // enough while it is sealed

	_, _, err := w.keeper.RestoreSnapshot(t.Context(), q, nil)
	w.wantShortOfMemory(err, "128")
}

func TestUploadWaitsWhileThePreviousOneIsFreed(t *testing.T) {
	w := newWorld(t)
	w.must(w.stage(1))
	w.limitFollower(memory.Budget{Busy: true})
	part := &ceremony.StageSnapshotRequest{Stage: stage(1), Data: []byte{1}, Size: 5 * mib}

	if _, err := w.keeper.StageSnapshot(t.Context(), part); kms.CodeOf(err) != kms.CodeThrottled {
		t.Errorf("got %v, want the code %s", err, kms.CodeThrottled)
	}

	w.Advance(time.Minute)
	_, err := w.keeper.StageSnapshot(t.Context(), part)
	w.wantShortOfMemory(err, "64")
}

func TestIdleUploadGivesWayToWrites(t *testing.T) {
	w := newWorld(t)
	for i := range 7 {
		_, err := w.keeper.StageSnapshot(t.Context(),
			&ceremony.StageSnapshotRequest{Stage: stage(1), Part: i, Data: make([]byte, ceremony.StagedBytes)})
		w.must(err)
	}

	for i, step := range []struct{ short, kept bool }{{true, true}, {false, true}, {true, false}} {
		w.Advance(10 * time.Minute)
		w.keeper.ShortOfMemory = func() bool { return step.short }
		w.must(w.keeper.DropAbandoned(t.Context()))
		if got := w.State().StagedBytes() > 0; got != step.kept {
			t.Errorf("step %d: got kept = %t, want %t", i, got, step.kept)
		}
	}
}

// After a restore, revisions stay just above the floor, which rises once there are too many tombstones.
func TestManyPartsAreDroppedAfterARestore(t *testing.T) {
	w := newWorld(t)
	w.rollBack()
	for i := range fsm.MaxTombstones + 2*fsm.MaxWrites {
		_, err := w.keeper.StageSnapshot(t.Context(),
			&ceremony.StageSnapshotRequest{Stage: stage(1), Part: i, Data: []byte{1}})
		w.must(err)
	}

	_, err := w.keeper.StageSnapshot(t.Context(), &ceremony.StageSnapshotRequest{Stage: stage(2), Data: []byte{1}})
	if got := w.State().StagedBytes(); err != nil || got != 1 {
		t.Errorf("got %v and %d staged bytes, want only the byte of the new upload", err, got)
	}
}

func TestMergeBoundsTheBytesInFlight(t *testing.T) {
	w := newWorld(t)
	for i := range 16 {
		w.putSecret(fmt.Sprint("kv/", i), slices.Repeat([]string{strings.Repeat("x", 30_000)}, 8)...)
	}
	later := w.rollBack()

	var inFlight atomic.Int32
	slowLog := func(*fsm.Txn) {
		defer inFlight.Add(-1)
		if got := inFlight.Add(1); got > 4 {
			t.Errorf("%d secrets of 240 KB are proposed at once, want at most 4", got)
		}
		<-time.After(20 * time.Millisecond)
	}
	w.node.SetFaults(servicetest.Faults{ReadStaged: w.keeper.ReadStaged, BeforePropose: slowLog})

	_, err := w.tryMerge(later, ceremony.MergeSnapshotRequest{Yes: true})
	w.must(err)
}

func TestSilentMemberIsAskedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		send := func(members map[string]memory.Budget) error {
			<-time.After(11 * time.Second)
			w.keeper.Budgets = func(context.Context) (map[string]memory.Budget, bool) { return members, false }
			_, err := w.keeper.StageSnapshot(t.Context(),
				&ceremony.StageSnapshotRequest{Stage: stage(1), Data: []byte{1}, Size: 5 * mib})
			return err
		}

		w.must(send(map[string]memory.Budget{"own": {Hard: 10 * mib}}))
		w.wantShortOfMemory(send(map[string]memory.Budget{"own": {Used: 5 * mib, Hard: 10 * mib}, "small": {}}), "64")
	})
}
