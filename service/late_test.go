package service_test

import (
	"cmp"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// failAuditAfterChange makes the node's audit sink fail from the moment a change is applied.
func failAuditAfterChange(n *servicetest.Node, lost error) {
	n.SetFaults(servicetest.Faults{AfterPropose: func(*fsm.Txn) error {
		n.SetFaults(servicetest.Faults{Audit: func([]byte) error { return servicetest.ErrFault }})
		return lost
	}})
}

// recordsOf returns the audit records of an event, starting at index from.
func recordsOf(n *servicetest.Node, from int, event string) (all []map[string]any) {
	for _, rec := range n.Records()[from:] {
		if rec["eventName"] == event {
			all = append(all, rec)
		}
	}
	return all
}

// A change that was made, or may have been, gets exactly one audit record even if no record could be written at the
// time. A retry with the same idempotency key gets its own record.
func TestAChangeIsOnRecordAfterAll(t *testing.T) {
	for name, lost := range map[string]error{"made": nil, "outcome unknown": kms.Errorf(kms.CodeOutcomeUnknown, "The test loses the answer.")} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, servicetest.Options{})
			from := w.RecordCount()
			failAuditAfterChange(w.Node, lost)
			call := servicetest.Call(w.Alice, kms.OpCreateKey, &kms.CreateKeyRequest{Description: "once"})
			call.IdempotencyKey, call.RequestID = "k", "the-first"
			_, err := w.Service.Do(t.Context(), call)
			servicetest.Want(t, "the change", err, cmp.Or(kms.CodeOf(lost), kms.CodeAuditBlocked))
			_, err = w.Do(w.Alice, kms.OpCreateKey, &kms.CreateKeyRequest{})
			servicetest.Want(t, "another, meanwhile", err, kms.CodeAuditBlocked)
			if w.RecordCount() != from {
				t.Fatal("records are written")
			}
			w.SetFaults(servicetest.Faults{})
			for range 2 { // The delayed record is written before the second call's record.
				_, err = w.Do(w.Alice, kms.OpGetCallerIdentity, &kms.Empty{})
				servicetest.Want(t, "once records are written again", err, "")
			}
			all := recordsOf(w.Node, from, "CreateKey")
			if len(all) != 1 || all[0]["requestID"] != "the-first" || (all[0]["errorCode"] == nil) != (lost == nil) {
				t.Fatalf("the trail has %v", w.Records()[from:])
			}
			call.RequestID = "the-second"
			_, err = w.Service.Do(t.Context(), call)
			servicetest.Want(t, "the repeat", err, "")
			all = recordsOf(w.Node, from, "CreateKey")
			if len(all) != 2 || all[1]["requestID"] != "the-second" || all[1]["eventID"] == all[0]["eventID"] ||
				len(w.Keys(t, w.Alice)) != 1 {
				t.Errorf("the trail has %v", all)
			}
		})
	}
}

// A request that changed nothing gets no delayed audit record if its record cannot be written at the time.
func TestNothingDoneIsNotOnRecord(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	from := w.RecordCount()
	w.SetFaults(servicetest.Faults{Audit: func([]byte) error { return servicetest.ErrFault }})
	for _, row := range []servicetest.ErrorCase{
		{"", kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("p")}, kms.CodeAuditBlocked, ""},
		{"", kms.OpDisableKey, &kms.KeyRequest{KeyID: key}, kms.CodeAuditBlocked, ""},
	} {
		_, err := w.Do(w.Alice, row.Op, row.Request)
		servicetest.Want(t, row.Op.Name, err, row.Code)
	}
	w.SetFaults(servicetest.Faults{})
	servicetest.Want(t, "healthy", w.Log.Healthy(), "")
	if all := w.Records()[from:]; len(all) != 0 {
		t.Errorf("the trail has %v", all)
	}
}

// Scheduled work gets its audit record even if no record could be written at the time.
func TestScheduledWorkIsOnRecordAfterAll(t *testing.T) {
	for name, lost := range map[string]error{"done": nil, "outcome unknown": kms.Errorf(kms.CodeOutcomeUnknown, "The test loses the answer.")} {
		t.Run(name, func(t *testing.T) {
			p := servicetest.NewPair(t)
			c := p.NewScheduledTasks(t)
			p.Advance(100 * servicetest.Day)
			uncertain := 0
			for range c.Events() {
				failAuditAfterChange(p.Node, lost)
				if err := p.RunDue(t.Context()); err == nil {
					t.Error("it could be recorded")
				}
				if lost != nil {
					uncertain++
				}
				p.SetFaults(servicetest.Faults{})
				servicetest.Want(t, "once records are written again", p.Log.Healthy(), "")
				servicetest.Want(t, "catching up", p.CatchUp(t.Context()), "")
			}
			p.MustRunDue(t, p.Node, p.Second)
			c.WantDone(t, p.World, uncertain, p.Node, p.Second)
		})
	}
}

// A managed key that a call created gets its audit record even if no record could be written at the time.
func TestAManagedKeyIsOnRecordAfterAll(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	from := w.RecordCount()
	failAuditAfterChange(w.Node, nil)
	_, err := w.Do(w.Alice, kms.OpEncrypt, &kms.EncryptRequest{KeyID: servicetest.ManagedAlias, Plaintext: []byte("p")})
	servicetest.Want(t, "its first use", err, kms.CodeAuditBlocked)
	w.SetFaults(servicetest.Faults{})
	servicetest.Want(t, "healthy", w.Log.Healthy(), "")
	if all := w.Records()[from:]; len(all) != 1 || all[0]["eventName"] != "CreateKey" ||
		!strings.Contains(string(w.Lines()), w.DescribeAs(t, w.Alice, servicetest.ManagedAlias).KeyID) {
		t.Errorf("the trail has %v", all)
	}
}
