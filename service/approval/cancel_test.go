package approval_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestDisablingCancelsRejectedDeletions(t *testing.T) {
	for _, level := range []int{5, 6} { // Level 5 keeps a rejection only in the request.
		w := &world{World: st.NewWorld(t, st.Options{}), t: t}
		w.root = w.As(w.Root)
		w.alice = w.As(w.Alice)
		for int(w.State().Level()) < level {
			w.TakeLevel()
		}
		w.EnableApprovals(t)

		client := w.As(w.NewKMIPClient(t, w.Alice, "db", st.KMIPScope))
		destroy := func(name string) string {
			id := client.Register(t, name)
			client.Must(t, kms.OpDestroyObject, &kms.ObjectRequest{ObjectID: id})
			return id
		}
		rejected := w.CreateKey(w.Alice)
		w.ScheduleDeletion(t, rejected, 7)
		want := map[string]string{destroy("free"): "free", destroy("taken"): ""}
		w.rejectAll()
		want[client.Register(t, "taken")] = "taken"
		unsigned := w.CreateKey(w.Alice)
		w.ScheduleDeletion(t, unsigned, 7)
		destroy("unsigned")
		w.pass(31 * st.Day)

		stranger := st.NewWorld(t, st.Options{}).KeyShare()
		w.WantRefused(t, "wrong shares", w.root, kms.OpDisableApprovals,
			&ceremony.KeySharesRequest{KeyShares: []kms.SensitiveString{stranger}}, kms.CodeShareOtherCluster)
		w.alice.WantState(t, rejected, kms.StatePendingDeletion)

		w.disable()
		w.pass(0)
		w.wantKey(unsigned, false)
		w.wantKey(rejected, true)
		w.alice.WantState(t, rejected, kms.StateDisabled)
		w.wantRecords(0)
		objects := w.alice.Objects(t)
		if len(objects) != len(want) {
			t.Errorf("level %d: got the objects %+v, want %v", level, objects, want)
		}
		for _, o := range objects {
			if name, ok := want[o.ID]; !ok || o.Name != name || o.RestorableUntil != nil {
				t.Errorf("level %d: got %+v, want a live one of %v", level, o, want)
			}
		}
		for text, want := range map[string]int{`"eventName":"CancelRejectedDeletion"`: 1,
			`"eventName":"RestoreRejectedObject"`: 2, `"lostName":"taken"`: 1} {
			if got := bytes.Count(w.Lines(), []byte(text)); got != want {
				t.Errorf("level %d: the audit log has %s %d times, want %d", level, text, got, want)
			}
		}

		w.ScheduleDeletion(t, rejected, 7)
		w.pass(8 * st.Day)
		w.wantKey(rejected, false)
	}
}

func TestDisablingCancelsMoreThanATransactionHolds(t *testing.T) {
	w := newGuardedWorld(t)
	var all []string
	for range 40 {
		key := w.alice.NewKey(t, &kms.CreateKeyRequest{Description: strings.Repeat("a", 8000)}).KeyID
		w.ScheduleDeletion(t, key, 7)
		all = append(all, key)
	}
	requests := w.root.Approvals(t)
	for rest := requests.Requests; len(rest) > 0; rest = rest[10:] {
		requests.Requests = rest[:10]
		w.root.Must(t, kms.OpRejectRequests, st.SignApprovals(requests, "c", false))
	}

	w.disable()
	for _, key := range all {
		w.alice.WantState(t, key, kms.StateDisabled)
	}
}

func TestARejectionOutlastsApprovals(t *testing.T) {
	w := newGuardedWorld(t)
	key := w.CreateKey(w.Alice)
	w.ScheduleDeletion(t, key, 7)
	w.rejectAll()
	w.DropApprovers(t)

	w.pass(8 * st.Day)
	w.wantKey(key, true)
	if all := w.root.Approvals(t); all.Enabled || len(all.Requests) != 1 || all.Requests[0].State != "rejected" {
		t.Errorf("got %+v, want the rejected deletion, with approvals off", all)
	}
	w.disable()
	w.alice.WantState(t, key, kms.StateDisabled)
}
