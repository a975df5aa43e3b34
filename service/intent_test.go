package service_test

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

var failingAudit = st.Faults{Audit: func([]byte) error { return st.ErrFault }}

// searchEvents asks the second node, whose own audit log works, for the events of all nodes.
func searchEvents(t *testing.T, p *st.Pair, name string) (events []map[string]any) {
	t.Helper()
	answer, err := p.Second.Do(p.Root, kms.OpLookupEvents, &kms.LookupEventsRequest{EventName: name})
	st.Want(t, "search", err, "")
	for _, line := range answer.(*kms.LookupEventsAnswer).Events {
		var e map[string]any
		st.Want(t, "decode", json.Unmarshal(line, &e), "")
		events = append(events, e)
	}
	return events
}

// The log is healthy when each change begins, so only the failure of its intent can stop it.
func TestNoChangeWithoutItsIntent(t *testing.T) {
	p := st.NewPair(t)
	key := p.CreateKey(p.Alice)
	p.NewScheduledTasks(t)
	p.Advance(100 * st.Day)
	call := func(who st.Credentials, op *kms.Operation, q any) func() error {
		return func() error { _, err := p.Do(who, op, q); return err }
	}
	for name, change := range map[string]func() error{
		"call":          call(p.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: key}),
		"operator call": call(p.Root, kms.OpRemoveMember, &kms.RemoveMemberRequest{Name: "node-9"}),
		"managed key":   func() error { return st.TryEncrypt(p.Node, p.Alice, st.ManagedAlias) },
		"schedule":      func() error { return p.RunDue(t.Context()) },
	} {
		before := p.Counts()
		p.SetFaults(failingAudit)
		st.Want(t, name, change(), kms.CodeAuditBlocked)
		if now := p.Counts(); now.Proposals != before.Proposals || now.ClusterOps != before.ClusterOps {
			t.Errorf("%s: the change was made", name)
		}
		p.SetFaults(st.Faults{})
		st.Want(t, "recovery", p.Log.Healthy(), "")
	}
}

func TestSearchShowsOneEventForAChange(t *testing.T) {
	p := st.NewPair(t)
	p.SetFaults(st.Faults{AfterPropose: func(*fsm.Txn) error {
		if found := searchEvents(t, p, "CreateUser"); len(found) != 0 {
			t.Errorf("a call in progress is shown as %v", found)
		}
		p.SetFaults(failingAudit)
		return nil
	}})
	_, err := p.Do(p.Alice, kms.OpCreateUser, &kms.CreateUserRequest{Name: "dora"})
	st.Want(t, "the call", err, kms.CodeAuditBlocked)
	unknown := searchEvents(t, p, "CreateUser")
	if len(unknown) != 1 || unknown[0]["errorCode"] != "outcome_unknown" {
		t.Fatalf("without its outcome: %v", unknown)
	}

	p.SetFaults(st.Faults{})
	st.Want(t, "recovery", p.Log.Healthy(), "")
	known := searchEvents(t, p, "CreateUser")
	if len(known) != 1 || known[0]["errorCode"] != nil || known[0]["resources"] == nil {
		t.Fatalf("with its outcome: %v", known)
	}
	for field, want := range known[0] {
		if got := unknown[0][field]; field != "additionalEventData" && !reflect.DeepEqual(got, want) {
			t.Errorf("%s is %v in the intent and %v in the record", field, got, want)
		}
	}
	if found := searchEvents(t, p, "AuditIntent"); len(found) != 0 {
		t.Errorf("intents are shown: %v", found)
	}
}

func TestProposalsThatFailAreNotShownAsChanges(t *testing.T) {
	p := st.NewPair(t)
	key := p.CreateKey(p.Alice)
	p.SetFaults(st.Faults{BeforePropose: func(*fsm.Txn) {
		p.SetFaults(st.Faults{})
		p.Touch(t, func(ids catalog.IDs) fsm.Ref { return ids.Key(st.AliceScope, key) }, func(any) {})
	}})
	before := p.Counts().Proposals
	p.ScheduleDeletion(t, key, 7)
	found := searchEvents(t, p, "ScheduleKeyDeletion")
	if p.Counts().Proposals != before+2 || len(found) != 1 || found[0]["errorCode"] != nil {
		t.Errorf("after a conflict: %v", found)
	}

	p.Advance(8 * st.Day)
	p.SetFaults(st.Faults{Propose: func(*fsm.Txn) error { return kms.Errorf(kms.CodeNoQuorum, "No leader.") }})
	st.Want(t, "deletion", p.RunDue(t.Context()), kms.CodeNoQuorum)
	if found := searchEvents(t, p, "DeleteKey"); len(found) != 0 {
		t.Errorf("a key that still exists has %v", found)
	}
}

func TestCallThatFailsAfterItsChangeIsNotRecordedAsRefused(t *testing.T) {
	p := st.NewPair(t)
	key := p.CreateKey(p.Alice)
	p.SetFaults(st.Faults{AfterPropose: func(*fsm.Txn) error { panic("a bug") }})
	func() {
		defer func() { _ = recover() }()
		_, _ = p.Do(p.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
	}()
	if found := searchEvents(t, p, "DisableKey"); len(found) != 1 || found[0]["errorCode"] != "outcome_unknown" {
		t.Errorf("found %v", found)
	}
}
