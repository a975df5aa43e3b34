package server

import (
	"bytes"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestUnapprovedDeletionIsNotOverdue(t *testing.T) {
	w, alice := st.AliceWorld(t, st.Options{})
	root := w.As(w.Root)
	w.EnableApprovals(t)
	key := w.CreateKey(w.Alice)
	due := w.ScheduleDeletion(t, key, 7).DeletionDate
	want := func(unapproved, overdue int) {
		t.Helper()
		work, approvals := new(backlogMeter).measure(w.Catalog.View(), due.Add(day).UnixMilli())
		deletions := work[slices.Index(kms.ScheduledEvents, kms.EventDeleteKey)]
		if approvals.Overdue != unapproved || deletions.Keys != overdue {
			t.Errorf("got %+v and %+v, want %d unapproved and %d overdue", approvals, deletions, unapproved, overdue)
		}
		a := root.Must(t, kms.OpRelease, &ceremony.ReleaseRequest{DryRun: true}).(*ceremony.ReleaseAnswer)
		held := unapproved > 0
		if a.Passed != overdue || a.Keys[0].NeedsApproval != held || alice.Describe(t, key).NeedsApproval != held {
			t.Errorf("the release %+v or the key does not report needs_approval=%v", a, held)
		}
	}
	var saved bytes.Buffer
	st.Want(t, "backup", w.State().WriteSnapshot(&saved), "")
	w.Advance(8 * 24 * time.Hour)
	st.Restore(t, w.Cluster, saved.Bytes())
	st.Want(t, "restore", w.Catalog.WaitOpened(t.Context(), math.MaxInt64), kms.CodeSealed)
	w.Node.Unseal()
	want(1, 0)
	root.Approve(t, root.Approvals(t).Requests[0].ID, "a", "b")
	want(0, 1)
}

func TestUnapprovedErasureIsListed(t *testing.T) {
	w, alice := st.AliceWorld(t, st.Options{})
	client := w.As(w.NewKMIPClient(t, w.Alice, "mysql", "db"))
	client.Must(t, kms.OpDestroyObject, &kms.ObjectRequest{ObjectID: client.Register(t, "master")})
	if alice.Objects(t)[0].NeedsApproval {
		t.Error("the erasure needs approval while approvals are off")
	}
	w.EnableApprovals(t)
	if !alice.Objects(t)[0].NeedsApproval {
		t.Error("the listing does not show that the erasure needs approval")
	}
}
