package backup_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/service"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/merge"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

// requireApprovals sets the number of required signatures, where 0 turns approvals off.
func (w *world) requireApprovals(steps ...int) {
	for _, n := range steps {
		w.Advance(time.Second)
		q := st.EnableApprovalsRequest(w.KeyShare())
		if q.Required = n; n > 0 {
			w.do(kms.OpEnableApprovals, q)
		} else {
			w.do(kms.OpDisableApprovals, &ceremony.KeySharesRequest{KeyShares: q.KeyShares})
		}
	}
}

func (w *world) requestRollback(f *archive.File) error {
	q := w.stageForRestore(f)
	q.Revive = true
	_, err := w.node.Do(w.Root, kms.OpRestoreSnapshot, q)
	if err == nil {
		for !w.node.Catalog.Sealed() {
			runtime.Gosched()
		}
		w.node.Unseal()
	}
	return err
}

func (w *world) requestDestruction(name string) string {
	w.t.Helper()
	_, err := w.node.Do(w.Root, kms.OpDestroySecret, &kms.SecretRequest{Name: name})
	return st.ApprovalID(w.t, err)
}

func TestRollbackNeedsApprovalAndKeepsTheApprovers(t *testing.T) {
	for _, from := range []string{"before enabling", "level 4", "before a rekey", "other approvers"} {
		t.Run(from, func(t *testing.T) {
			w := worldAt(t, 4)
			w.putSecret("kv/a", "1")
			old := w.save()
			w.raiseToFloor()
			if from == "other approvers" {
				w.requireApprovals(2)
				w.asRoot().Approve(t, w.requestDestruction("kv/a"), "a", "b", "c")
			}
			if from != "level 4" {
				old = w.save()
			}
			w.requireApprovals(3)
			if from == "before a rekey" {
				made, err := w.rekey()
				w.must(err)
				w.must(w.finish(made))
			}
			w.asRoot().Approve(t, w.requestDestruction("kv/a"), "a", "b", "c")
			id := st.ApprovalID(t, w.requestRollback(old))
			w.node.CreateKey(w.Root) // The fence is lifted, and new data does not change the request.
			w.asRoot().Approve(t, id, "a", "b", "c")
			if st.ApprovalID(t, w.requestRollback(w.saved)) == id || len(w.keeper.Copies().Previous) > 0 {
				t.Fatal("another backup has the same request, or a refusal saved the state")
			}
			w.must(w.requestRollback(old))
			if a := w.asRoot().Approvals(t); a.Required != 3 || w.State().Count(fsm.KindApproval) > 0 {
				t.Fatalf("after the rollback: %+v", a)
			}
			var snapshot bytes.Buffer
			w.must(w.State().WriteSnapshot(&snapshot))
			loaded := fsm.New(fsm.Options{})
			if w.must(loaded.Restore(io.NopCloser(&snapshot))); loaded.View().Digest() != w.State().Digest() {
				t.Error("a snapshot has another digest")
			}
			w.requestDestruction("kv/a")
			st.ApprovalID(t, w.requestRollback(old))
			w.requireApprovals(0)
		})
	}
}

func TestRollbackFailsIfApprovalsAreEnabledMeanwhile(t *testing.T) {
	w := newWorld(t)
	w.beforeSwitch = func() { w.requireApprovals(2) }
	for range 2 { // The second time, approvals are on and the caller has no identity.
		q := w.stageForRestore(w.saved)
		q.Revive = true
		_, _, err := w.keeper.RestoreSnapshot(t.Context(), q, nil)
		if kms.CodeOf(err) != kms.CodeConflict {
			t.Fatal(err)
		}
		w.beforeSwitch = func() {}
	}
}

func TestDrillAndEmptyNodesReportTheApprovers(t *testing.T) {
	w := newWorld(t)
	running := w.keeper
	w.requireApprovals(2, 0)
	off := w.save()
	w.requireApprovals(2)
	for f, want := range map[*archive.File]string{off: "are off", w.save(): "are on (2 of: a SHA256:"} {
		for _, drill := range []bool{true, false} {
			if w.keeper = running; !drill {
				w.keeper = w.emptyCluster()
			}
			q := w.stageForRestore(f)
			q.Drill = drill
			a, _, err := w.keeper.RestoreSnapshot(t.Context(), q, nil)
			w.must(err)
			_, on := w.keeper.FSM.View().Get(fsm.KindApprovers, fsm.ApproversID)
			if !strings.Contains(fmt.Sprint(a.Notes), want) || a.Restored == drill || on != (drill || f != off) {
				t.Errorf("approvals on: %t; want %q: %+v", on, want, a)
			}
		}
	}
}

func TestMergeOfApprovers(t *testing.T) {
	type steps = []int
	for name, c := range map[string]struct {
		common, there, here steps
		required            int
		item                string
	}{
		"unchanged":           {steps{2}, nil, nil, 2, ""},
		"enabled there":       {nil, steps{2}, nil, 2, ""},
		"enabled again there": {steps{2, 0}, steps{3}, nil, 3, ""},
		"enabled here":        {nil, nil, steps{2}, 2, ""},
		"enabled alike":       {nil, steps{2}, steps{2}, 2, ""},
		"enabled differently": {nil, steps{2}, steps{3}, 3, "enable"},
		"replaced there":      {steps{3}, steps{2}, nil, 3, "enable"},
		"replaced here":       {steps{3}, nil, steps{2}, 2, ""},
		"disabled there":      {steps{2}, steps{0}, nil, 2, "disable"},
		"disabled here":       {steps{2}, nil, steps{0}, 0, ""},
		"disabled here later": {nil, steps{2}, steps{2, 0}, 0, "enable"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.requireApprovals(c.common...)
			w.node.CreateKey(w.Root)
			lost := w.leaveBehind()
			lost.requireApprovals(c.there...)
			w.requireApprovals(c.here...)
			items := w.repeatRevocations(lost.save()).Open
			if lists(t, items, strings.Fields(c.item)...); len(items) > 0 {
				lists(t, w.closeItems(kms.OpAcceptOpenItems, items), "cannot be accepted")
			}
			if got := w.asRoot().Approvals(t).Required; got != c.required {
				t.Errorf("%d signatures are required, want %d", got, c.required)
			}
		})
	}
}

func TestNoApprovalSurvivesAFailoverOrMerge(t *testing.T) {
	w := newWorld(t)
	w.putSecret("kv/a", "1")
	w.putSecret("kv/b", "1")
	w.requireApprovals(2)
	w.asRoot().Approve(t, w.requestDestruction("kv/a"), "a", "b")
	lost := w.leaveBehind()
	lost.asRoot().Approve(t, lost.requestDestruction("kv/b"), "a", "b")
	lists(t, w.mergeRepeating(lost.save()).Open)
	w.requestDestruction("kv/a")
	w.requestDestruction("kv/b")
}

// Destroying a secret without values needs no approval, so it must not make another history's values look destroyed.
func TestDestroyedNamesakeDoesNotGiveUpAnImportedSecret(t *testing.T) {
	w := newWorld(t)
	w.requireApprovals(2)
	lost := w.leaveBehind()
	q := st.ValidRequests[kms.OpImportSecret].Request(&st.Subject{Identity: "a"}).(*kms.ImportSecretRequest)
	lost.do(kms.OpImportSecret, q)
	w.do(kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: q.Name, Metadata: tagged("a", "b")})
	w.do(kms.OpDestroySecret, &kms.SecretRequest{Name: q.Name})
	if a := w.mergeRepeating(lost.save()); !a.Incomplete {
		t.Errorf("the state counts as merged: %+v", a)
	}
}

func TestMergeKeepsAnObjectWhoseErasureIsHeld(t *testing.T) {
	w, _ := objectWorld(t)
	w.requireApprovals(2)
	lost := w.leaveBehind()
	id := lost.client().Register(t, "only there")
	lost.destroyObject(id)
	w.Advance(kms.ObjectWait + day)
	w.mergeRepeating(lost.save())
	w.restoreObject(id)
}

// secondRejoin records open items without applying changes, as a rejoin does for a state that it has merged before.
type secondRejoin struct {
	service.Cluster
	lost *world
}

func (s secondRejoin) Rejoin(_ context.Context, _ *ceremony.RejoinSiteRequest, do merge.Func, _ merge.Remind,
	_ gate.Approve) (*ceremony.RejoinSiteAnswer, uint64, error) {
	_, err := do(s.lost.node.Catalog.View(), &ceremony.MergeSnapshotRequest{Yes: true}, true, merge.Siblings{})
	return &ceremony.RejoinSiteAnswer{}, 0, err
}

func TestLimitNeedsApprovalAsAnItemButNotInAMerge(t *testing.T) {
	w := newWorld(t)
	lost := w.leaveBehind()
	lost.do(kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "kv/item", MaxVersions: new(1)})
	lost.do(kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "kv/merged", MaxVersions: new(1)})
	lost.putSecret("kv/merged", "1")
	lost.do(kms.OpCreateUser, &kms.CreateUserRequest{Name: "ann"})
	w.requireApprovals(2)
	w.node.Service.Controls.Cluster = secondRejoin{w.node.Service.Controls.Cluster, lost}
	w.do(kms.OpRejoinSite, st.ValidRequests[kms.OpRejoinSite].Request(&st.Subject{}))
	w.do(kms.OpDescribeSecret, &kms.SecretRequest{Name: "kv/merged"})
	failed := w.closeItems(kms.OpAcceptOpenItems, w.listItems())
	id := w.asRoot().Approvals(t).Requests[0].ID
	lists(t, failed, id)
	w.asRoot().Approve(t, id, "a", "b")
	lists(t, w.closeItems(kms.OpAcceptOpenItems, failed))
}

func TestARejectionSurvivesAFailover(t *testing.T) {
	w := newWorld(t)
	w.requireApprovals(2)
	w.tenants().ScheduleDeletion(t, w.key, 7)
	lost := w.leaveBehind()
	lost.do(kms.OpRejectRequests, st.SignApprovals(lost.asRoot().Approvals(t), "c", false))
	w.asRoot().Approve(t, w.asRoot().Approvals(t).Requests[0].ID, "a", "b")
	lists(t, w.mergeRepeating(lost.save()).Added, "rejected the deletion")
	if got := w.asRoot().Approvals(t).Requests[0]; got.State != "rejected" {
		t.Errorf("%+v", got)
	}
	if !w.asRoot().Describe(t, w.key).NeedsApproval {
		t.Error("the signatures outweigh the rejection")
	}
}

func TestARollbackNamesTheRejectionThatItLoses(t *testing.T) {
	w := newWorld(t)
	w.requireApprovals(2)
	w.tenants().ScheduleDeletion(t, w.key, 7)
	before := w.save()
	w.do(kms.OpRejectRequests, st.SignApprovals(w.asRoot().Approvals(t), "c", false))
	q := w.stageForRestore(before)
	q.Drill = true
	if report := fmt.Sprintf("%+v", w.do(kms.OpRestoreSnapshot, q)); !strings.Contains(report, "approver's rejection") {
		t.Error(report)
	}
}

func TestARejectionDoesNotReachALaterDeletion(t *testing.T) {
	w := newWorld(t)
	w.requireApprovals(2)
	w.tenants().ScheduleDeletion(t, w.key, 7)
	lost := w.leaveBehind()
	lost.do(kms.OpRejectRequests, st.SignApprovals(lost.asRoot().Approvals(t), "c", false))
	w.do(kms.OpCancelKeyDeletion, &kms.KeyRequest{KeyID: w.key})
	w.tenants().ScheduleDeletion(t, w.key, 20)
	w.mergeRepeating(lost.save())
	if got := w.asRoot().Approvals(t).Requests[0]; got.State != "pending" {
		t.Errorf("%+v", got)
	}
}

func TestTheRejectionOfAnErasureSurvivesAFailover(t *testing.T) {
	w, _ := objectWorld(t)
	w.requireApprovals(2)
	w.destroyObject(w.client().Register(t, "old"))
	lost := w.leaveBehind()
	lost.do(kms.OpRejectRequests, st.SignApprovals(lost.asRoot().Approvals(t), "c", false))
	w.mergeRepeating(lost.save())
	if got := w.asRoot().Approvals(t).Requests[0]; got.State != "rejected" {
		t.Errorf("%+v", got)
	}
}
