package approval_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestDisablingCancelsRejectedDeletions(t *testing.T) {
	for _, release := range []int{5, 6} { // Release 5 kept a rejection only in the request.
		w := &world{World: st.NewWorld(t, st.Options{}), t: t}
		w.root = w.As(w.Root)
		w.alice = w.As(w.Alice)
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
		dropNotes := func() {
			if release > 5 {
				return
			}
			w.Touch(t, func(ids catalog.IDs) fsm.Ref { return ids.Key(st.AliceScope, rejected) },
				func(body any) { body.(*kms.Key).Note = nil })
			for id := range want {
				w.Touch(t, func(ids catalog.IDs) fsm.Ref { return ids.Object(st.AliceID, id) },
					func(body any) { body.(*kms.Object).Note = nil })
			}
		}
		dropNotes()
		w.rejectAll()
		dropNotes()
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
			t.Errorf("release %d: got the objects %+v, want %v", release, objects, want)
		}
		for _, o := range objects {
			if name, ok := want[o.ID]; !ok || o.Name != name || o.RestorableUntil != nil {
				t.Errorf("release %d: got %+v, want a live one of %v", release, o, want)
			}
		}
		for text, want := range map[string]int{`"eventName":"CancelRejectedDeletion"`: 1,
			`"eventName":"RestoreRejectedObject"`: 2, `"lostName":"taken"`: 1} {
			if got := bytes.Count(w.Lines(), []byte(text)); got != want {
				t.Errorf("release %d: the audit log has %s %d times, want %d", release, text, got, want)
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
