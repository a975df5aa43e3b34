package objects_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/keys/schedule"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestDestroyAndRestore(t *testing.T) {
	w := newWorld(t)
	w.client.Must(t, kms.OpActivateObject, byID(w.id))
	w.WantRefused(t, "an active object", w.client, kms.OpDestroyObject, byID(w.id), kms.CodeInvalidState)
	w.client.Must(t, kms.OpRevokeObject, &kms.RevokeObjectRequest{ObjectID: w.id, Compromised: true})
	w.client.Must(t, kms.OpDestroyObject, byID(w.id))
	w.wantUnreachable(t, w.client, w.id)
	w.client.WantLocated(t, "")
	if o := w.admin.Objects(t)[0]; o.State != "Destroyed" || o.RestorableUntil == nil {
		t.Errorf("%+v", o)
	}
	w.client.Register(t, "a")
	_, err := w.admin(kms.OpRestoreObject, restoring(w.id))
	if !strings.Contains(fmt.Sprint(err), "kmip rename "+w.id) {
		t.Fatalf("with its name taken: %v", err)
	}
	w.admin.Must(t, kms.OpRenameObject, &kms.RenameObjectRequest{ObjectID: w.id, Name: "b"})
	if o := w.admin.Must(t, kms.OpRestoreObject, restoring(w.id)).(*kms.ObjectEntry); o.State != "Compromised" {
		t.Errorf("%+v", o)
	}
	w.wantAfter(t, 31*st.Day, 2)
	w.client.WantLocated(t, "b", w.id)
	w.client.WantObject(t, w.id, "")
}

func restoring(id string) *kms.RestoreObjectRequest { return &kms.RestoreObjectRequest{ObjectID: id} }

func TestRestoreUndoesARevocation(t *testing.T) {
	w := newWorld(t)
	w.client.Must(t, kms.OpRevokeObject, &kms.RevokeObjectRequest{ObjectID: w.id})
	w.client.Must(t, kms.OpDestroyObject, byID(w.id))
	w.admin.Must(t, kms.OpRestoreObject, &kms.RestoreObjectRequest{ObjectID: w.id, Active: true})
	if o := w.admin.Objects(t)[0]; o.State != "Active" {
		t.Errorf("%+v", o)
	}
}

// wantAfter checks how many objects the scheduler leaves once d has passed.
func (w *world) wantAfter(t *testing.T, d time.Duration, objects int) {
	t.Helper()
	w.Advance(d)
	st.Want(t, "scheduled work", w.RunDue(t.Context()), "")
	if all := w.admin.Objects(t); len(all) != objects {
		t.Fatalf("want %d objects: %+v", objects, all)
	}
}

func TestErasureLeavesNothing(t *testing.T) {
	w := newWorld(t)
	w.client.WantObject(t, w.id, "")
	st.Want(t, "storing the fetch", w.WriteUsage(t.Context()), "")
	w.client.WantObject(t, w.id, "")
	w.client.Must(t, kms.OpDestroyObject, byID(w.id))
	w.wantAfter(t, 30*st.Day-time.Second, 1)
	w.wantAfter(t, time.Second, 0)
	st.Want(t, "storing a late fetch", w.WriteUsage(t.Context()), "")
	v := w.Catalog.View()
	if body, err := v.Open(w.ref(v.IDs())); err != nil || len(body.(*kms.Object).Value) > 0 {
		t.Errorf("the tombstone has the value, or does not open: %v", err)
	}
	if v.SecretBytes(st.AliceID) != 0 || v.Has(v.IDs().ObjectUsage(st.AliceID, w.id)) {
		t.Error("the object still counts, or its last fetch is kept")
	}
	if n := bytes.Count(w.Lines(), []byte(`"eventName":"EraseObject"`)); n != 1 {
		t.Errorf("the erasure has %d audit records", n)
	}
	w.WantRefused(t, "too late", w.admin, kms.OpRestoreObject, restoring(w.id), kms.CodeNotFound)
}

func TestRestoreOvertakesErasure(t *testing.T) {
	w := newWorld(t)
	w.client.Must(t, kms.OpDestroyObject, byID(w.id))
	w.SetFaults(st.BeforeFirstProposal(func() { w.admin.Must(t, kms.OpRestoreObject, restoring(w.id)) }))
	w.wantAfter(t, 31*st.Day, 1)
	w.client.WantObject(t, w.id, "")
}

// passDays moves the clocks, of which the cluster notes that it has seen only some days pass.
func (w *world) passDays(t *testing.T, seen, unseen time.Duration) {
	w.Advance(seen * st.Day)
	expected := w.Cluster.Now()
	w.Advance(unseen * st.Day)
	clock, _ := w.State().PutClock(w.State().Clock().Noted(expected, w.Cluster.Now()))
	w.Commit(&fsm.Txn{ID: st.NewTxnID(), Event: "test", Based: w.Cluster.Now(), Writes: []fsm.Write{clock}})
	st.Want(t, "catching up", w.CatchUp(t.Context()), "")
}

func TestOnlySeenDaysCount(t *testing.T) {
	for unseen, left := range map[time.Duration]int{10: 0, 40: 1} {
		w := newWorld(t)
		w.client.Must(t, kms.OpDestroyObject, byID(w.id))
		w.passDays(t, 0, unseen)
		w.passDays(t, 29, 0)
		w.wantAfter(t, 0, 1)
		w.passDays(t, 2, 0)
		w.wantAfter(t, 0, left) // A date that fell into the jump waits for an operator.
		if held := schedule.HeldDeletions(w.Catalog.View(), w.State().Clock(), w.Cluster.Now(), 9); len(held) != left {
			t.Errorf("after %d unseen days, these are held: %v", unseen, held)
		}
	}
}
