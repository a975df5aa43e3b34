package keys_test

import (
	"bytes"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// TestDeletionsOfARestoredState restores a state in which a key's deletion date has passed. The operator can still
// cancel the deletion, and nothing is destroyed until the state is released.
func TestDeletionsOfARestoredState(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	kept, doomed := w.CreateKey(w.Alice), w.CreateKey(w.Alice)
	for _, key := range []string{kept, doomed} {
		_, err := w.Do(w.Alice, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: key,
			PendingWindowInDays: new(7)})
		servicetest.Want(t, "scheduling", err, "")
	}
	session, err := w.Do(w.Alice, kms.OpGetSessionToken, &kms.GetSessionTokenRequest{})
	servicetest.Want(t, "a session", err, "")
	var saved bytes.Buffer
	if err := w.State().WriteSnapshot(&saved); err != nil {
		t.Fatal(err)
	}
	w.Advance(8 * 24 * time.Hour)
	servicetest.Restore(t, w.Cluster, saved.Bytes())
	servicetest.Want(t, "a node that has the state before", w.Catalog.WaitOpened(t.Context(), math.MaxInt64),
		kms.CodeSealed)
	w.Node.Unseal()

	servicetest.Want(t, "scheduled work", w.RunDue(t.Context()), "")
	if _, ok := w.Catalog.View().Session(string(session.(*kms.SessionTokenAnswer).SessionToken)); ok {
		t.Error("a session of before goes on")
	}
	_, err = w.Do(w.Alice, kms.OpCancelKeyDeletion, &kms.KeyRequest{KeyID: kept})
	servicetest.Want(t, "cancelling after the day, in a restored state", err, "")

	_, err = w.Do(w.Root, kms.OpRelease, &ceremony.ReleaseRequest{Destroy: true})
	servicetest.Want(t, "the release", err, "")
	servicetest.Want(t, "scheduled work", w.RunDue(t.Context()), "")
	_, err = w.Do(w.Alice, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: doomed})
	servicetest.Want(t, "the key that nobody kept", err, kms.CodeNotFound)
	_, err = w.Do(w.Alice, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: kept})
	servicetest.Want(t, "the key that was kept", err, "")
}

func TestHoldDeletionsResumesOnlyRotations(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	hold := &ceremony.ReleaseRequest{HoldDeletions: true, Destroy: true}
	rotated, doomed := w.CreateKey(w.Alice), w.CreateKey(w.Alice)
	w.Must(t, w.Alice, kms.OpEnableKeyRotation, &kms.EnableKeyRotationRequest{KeyID: rotated})
	w.Must(t, w.Alice, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: doomed})
	imported := w.In("").BeginImport(t, w.NewKey(t, w.Alice, servicetest.ExternalKey).KeyID).
		Complete(t, servicetest.RandomBytes(32), until(w.After(time.Hour)))
	deleted := servicetest.KeyOn(t, w.Node, doomed).Current().ID
	var saved bytes.Buffer
	servicetest.Want(t, "saving", w.State().WriteSnapshot(&saved), "")
	w.Advance(400 * 24 * time.Hour)
	servicetest.Restore(t, w.Cluster, saved.Bytes())
	servicetest.Want(t, "the restore", w.Catalog.WaitOpened(t.Context(), math.MaxInt64), kms.CodeSealed)
	w.Node.Unseal()

	after := func(q *ceremony.ReleaseRequest, versions int, held bool) {
		t.Helper()
		a := w.Must(t, w.Root, kms.OpRelease, q).(*ceremony.ReleaseAnswer)
		if rotates := versions > 1; *a.Paused == rotates {
			t.Errorf("%+v: the response has paused=%v", q, *a.Paused)
		}
		w.pass(t, time.Minute)
		if n := len(servicetest.KeyOn(t, w.Node, rotated).Materials); n != versions {
			t.Errorf("%+v: %d versions, want %d", q, n, versions)
		}
		if w.live(imported) != held || w.live(deleted) != held || w.State().DeletionsHeld() != held {
			t.Errorf("%+v: want deletions held: %v", q, held)
		}
	}
	after(&ceremony.ReleaseRequest{HoldDeletions: true, DryRun: true}, 1, true)
	after(hold, 2, true)
	after(&ceremony.ReleaseRequest{}, 2, true)
	after(&ceremony.ReleaseRequest{Destroy: true}, 2, false)
}

func TestReleaseWarns(t *testing.T) {
	w, _ := servicetest.AliceWorld(t, servicetest.Options{})
	warns := func(site kms.Site, want string) {
		t.Helper()
		w.SetFaults(servicetest.Faults{Sites: &kms.SitesAnswer{Sites: []kms.Site{site}}})
		for _, q := range []ceremony.ReleaseRequest{{DryRun: true}, {DryRun: true, HoldDeletions: true}, {}} {
			a := w.Must(t, w.Root, kms.OpRelease, &q).(*ceremony.ReleaseAnswer)
			got := strings.Join(a.Warnings, " ")
			if a.Released == q.DryRun || !strings.Contains(got, want) || want == "" && got != "" {
				t.Errorf("%+v, want the warning %q", a, want)
			}
		}
	}
	warns(kms.Site{LeftBehind: []string{"given-up"}}, "")
	warns(kms.Site{Unmerged: []string{"a1"}}, "a1 are not merged")
	w.Commit(&fsm.Txn{ID: servicetest.NewTxnID(), Event: "test", Based: w.Now(),
		Writes: []fsm.Write{{Kind: fsm.KindOpenItem, ID: "item", Revision: 1, Term: 1, Body: []byte{0}}}})
	servicetest.Want(t, "the item", w.Catalog.WaitOpened(t.Context(), w.State().Index()), "")
	warns(kms.Site{}, "open-item list")
}
