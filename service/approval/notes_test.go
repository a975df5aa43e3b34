package approval_test

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/keys"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func (w *world) wantRejections(want int) {
	w.t.Helper()
	all := w.root.Approvals(w.t).Requests
	for _, p := range all {
		if p.State == "rejected" && p.RejectedBy == "c" {
			want--
		}
	}
	if want != 0 || len(all) != 2 {
		w.t.Fatalf("%+v", all)
	}
}

func TestARejectionLastsUntilTheDeletionIsCancelled(t *testing.T) {
	w := newGuardedWorld(t)
	key := w.CreateKey(w.Alice)
	client := w.As(w.NewKMIPClient(t, w.Root, "db", st.KMIPScope))
	object := client.Register(t, "old")
	schedule := func() {
		w.ScheduleDeletion(t, key, 7)
		client.Must(t, kms.OpDestroyObject, &kms.ObjectRequest{ObjectID: object})
	}
	schedule()
	w.rejectAll()

	w.EnableApprovals(t) // Every signature is void.
	w.wantRejections(2)
	var backup strings.Builder
	st.Want(t, "save", w.State().WriteSnapshot(&backup), "")
	w.Catalog.Seal()
	st.Restore(t, w.Cluster, []byte(backup.String()))
	w.Unseal()
	w.wantRejections(2)
	w.WantRefused(t, "approve", w.root, kms.OpApproveRequests, st.SignApprovals(w.root.Approvals(t), "a", true),
		kms.CodeInvalidState)

	w.alice.Must(t, kms.OpCancelKeyDeletion, &kms.KeyRequest{KeyID: key})
	w.root.Must(t, kms.OpRestoreObject, &kms.RestoreObjectRequest{ObjectID: object})
	client.WantObject(t, object, "")
	schedule()
	w.wantRejections(0)
	w.signAll("a", "b")
}

func TestAVaultDeletionKeepsItsName(t *testing.T) {
	w := newGuardedWorld(t)
	w.alice.NewKey(t, &kms.CreateKeyRequest{AliasName: "alias/payroll",
		Tags: map[string]string{kms.TagDeletionAllowed: "true"}})
	w.alice.Must(t, kms.OpScheduleKeyDeletion, &keys.TransitDeleteRequest{KeyID: "alias/payroll"})
	if p := w.root.Approvals(t).Requests[0]; p.Names != nil || p.ScheduledAs != "alias/payroll" || p.Requester != "" {
		t.Errorf("%+v", p)
	}
}

func TestLargeKeysAreRejectedAFewAtATime(t *testing.T) {
	w := newGuardedWorld(t)
	for range 40 {
		w.ScheduleDeletion(t, w.alice.NewKey(t, &kms.CreateKeyRequest{Description: strings.Repeat("a", 8000)}).KeyID, 7)
	}
	all := w.root.Approvals(t)
	w.WantRefused(t, "all", w.root, kms.OpRejectRequests, st.SignApprovals(all, "c", false), kms.CodeValidation)
	all.Requests = all.Requests[:10]
	w.root.Must(t, kms.OpRejectRequests, st.SignApprovals(all, "c", false))
}
