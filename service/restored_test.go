package service_test

import (
	"bytes"
	"crypto/sha256"
	"math"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// restore puts the state of a cluster in the place of itself, as it was saved.
func restore(t *testing.T, c *servicetest.Cluster, saved []byte) {
	t.Helper()
	put := func(ref fsm.Ref, body []byte) {
		t.Helper()
		o := c.Commit(&fsm.Txn{ID: servicetest.NewTxnID(), Event: "test", Based: c.Now(),
			Writes: []fsm.Write{{Kind: ref.Kind, ID: ref.ID, Revision: c.State().NextRevision(ref.Kind, ref.ID), Body: body}}})
		if o[0].Status != fsm.Applied {
			t.Fatalf("%+v", o)
		}
	}
	s := fsm.Switch{Epoch: fsm.NextEpoch(c.Now(), 1, c.State().Epoch()), Stage: fsm.StageID{1}, Hash: sha256.Sum256(saved)}
	for ; len(saved) > 0; s.Parts++ {
		part := saved[:min(len(saved), fsm.MaxBody)]
		saved = saved[len(part):]
		put(fsm.Ref{Kind: fsm.KindStaged, ID: s.Stage.PartID(s.Parts)}, part)
	}
	put(fsm.Ref{Kind: fsm.KindRestore, ID: fsm.SwitchID}, s.Encode())
}

// TestDeletionsOfARestoredState restores a state in which a key is to be deleted, after its day: the operator can still cancel that, and nothing is
// destroyed before he has released the state.
func TestDeletionsOfARestoredState(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	w.TakeLevel()
	kept, doomed := w.CreateKey(w.alice), w.CreateKey(w.alice)
	for _, key := range []string{kept, doomed} {
		_, err := w.Do(w.alice, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: key, PendingWindowInDays: new(7)})
		want(t, "scheduling", err, "")
	}
	session, err := w.Do(w.alice, kms.OpGetSessionToken, &kms.GetSessionTokenRequest{})
	want(t, "a session", err, "")
	var saved bytes.Buffer
	if err := w.State().WriteSnapshot(&saved); err != nil {
		t.Fatal(err)
	}
	w.Advance(8 * 24 * time.Hour)
	restore(t, w.Cluster, saved.Bytes())
	want(t, "a node that has the state before", w.Catalog.WaitOpened(t.Context(), math.MaxInt64), kms.CodeSealed)
	w.Node.Unseal()

	want(t, "scheduled work", w.RunDue(t.Context()), "")
	if _, ok := w.Catalog.View().Session(string(session.(*kms.SessionTokenAnswer).SessionToken)); ok {
		t.Error("a session of before goes on")
	}
	_, err = w.Do(w.alice, kms.OpCancelKeyDeletion, &kms.KeyRequest{KeyID: kept})
	want(t, "cancelling after the day, in a restored state", err, "")

	_, err = w.Do(w.Root, kms.OpReleaseRestored, &kms.Empty{})
	want(t, "a release that has not agreed", err, kms.CodeConflict)
	_, err = w.Do(w.Root, kms.OpRelease, &ceremony.ReleaseRequest{Destroy: true})
	want(t, "the release", err, "")
	want(t, "scheduled work", w.RunDue(t.Context()), "")
	_, err = w.Do(w.alice, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: doomed})
	want(t, "the key that nobody kept", err, kms.CodeNotFound)
	_, err = w.Do(w.alice, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: kept})
	want(t, "the key that was kept", err, "")
}
