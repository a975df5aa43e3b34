package backup_test

import (
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestLostUsageIsNotIdleTime(t *testing.T) {
	noteClock := func(w *world, expected int64) {
		write, _ := w.State().PutClock(w.State().Clock().Noted(expected, w.Now()))
		w.Commit(&fsm.Txn{ID: st.NewTxnID(), Event: "test", Based: w.Now(), Writes: []fsm.Write{write}})
		w.must(w.node.CatchUp(t.Context()))
	}
	const statement = `{"Principal":{"AWS":"*"},"Resource":"*",`
	const policy = `{"Version":"2012-10-17","Statement":[` +
		statement + `"Effect":"Allow","NotAction":"kms:DisableKey"},` +
		statement + `"Effect":"Allow","Action":"kms:DisableKey",
			"Condition":{"NumericGreaterThanEquals":{"kms:TrailingDaysWithoutKeyUsage":"30"}}},` +
		statement + `"Effect":"Deny","Action":"kms:ScheduleKeyDeletion",
			"Condition":{"NumericLessThan":{"kms:TrailingDaysWithoutKeyUsage":"30"}}}]}`
	for name, lose := range map[string]func(w *world, key string){
		"restore":     func(w *world, key string) { w.encrypt(key); w.rollBack() },
		"recovery":    func(w *world, _ string) { w.leaveBehind() },
		"left behind": func(w *world, _ string) { w.node.SetFaults(st.Faults{LeftBehindUntil: w.Now()}) },
		"merge":       func(w *world, key string) { w.destroy(key); w.merge(w.saved, key) },
		"revert":      func(w *world, _ string) { noteClock(w, w.Now()-2*day.Milliseconds()) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			key := w.do(kms.OpCreateKey, &kms.CreateKeyRequest{Policy: policy}).(*kms.KeyAnswer).Key.KeyID
			tries := func(what string, want kms.Code) {
				_, err := w.node.Do(w.Root, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
				st.Want(t, "Allow, "+what, err, want)
				_, err = w.node.Do(w.Root, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: key})
				st.Want(t, "Deny, "+what, err, want)
			}
			w.saved = w.save()
			w.Advance(40 * day)
			lose(w, key)
			u := w.do(kms.OpGetKeyLastUsage, &kms.KeyRequest{KeyID: key}).(*kms.KeyLastUsageAnswer)
			if kms.Time(w.Now()).Sub(u.TrackingStartDate) > time.Hour {
				t.Errorf("tracked since %v", u.TrackingStartDate)
			}
			w.Advance(29 * day)
			noteClock(w, w.Now())
			tries("29 days later", kms.CodeAccessDenied)
			w.Advance(2 * day)
			tries("before the leader accounts for two days", kms.CodeAccessDenied)
			noteClock(w, w.Now()-time.Hour.Milliseconds())
			tries("31 days later, after a short outage", "")
		})
	}
}
