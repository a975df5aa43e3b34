package keys_test

import (
	"bytes"
	"math"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// TestDeletionsOfARestoredState restores a state in which a key's deletion date has passed. The operator can still
// cancel the deletion, and nothing is destroyed until the state is released.
func TestDeletionsOfARestoredState(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	w.TakeLevel()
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

	_, err = w.Do(w.Root, kms.OpReleaseRestored, &kms.Empty{})
	servicetest.Want(t, "a release that has not agreed", err, kms.CodeConflict)
	_, err = w.Do(w.Root, kms.OpRelease, &ceremony.ReleaseRequest{Destroy: true})
	servicetest.Want(t, "the release", err, "")
	servicetest.Want(t, "scheduled work", w.RunDue(t.Context()), "")
	_, err = w.Do(w.Alice, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: doomed})
	servicetest.Want(t, "the key that nobody kept", err, kms.CodeNotFound)
	_, err = w.Do(w.Alice, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: kept})
	servicetest.Want(t, "the key that was kept", err, "")
}
