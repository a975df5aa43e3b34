package service_test

import (
	"sync/atomic"
	"testing"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/paging"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestIncompleteAuditSearchIsNotReportedAsComplete(t *testing.T) {
	p := st.NewPair(t)
	key := &ceremony.DestructionStatusRequest{KeyID: "11111111-2222-4333-8444-555555555555"}
	p.WantRefused(t, "all nodes respond", p.As(p.Root), kms.OpDestructionStatus, key, kms.CodeNotFound)
	p.Second.SetFaults(st.Faults{IgnoreMembers: true})
	wantUnchanged(t, p.World, p.As(p.Root), []st.ErrorCase{
		{"CloudTrail", kms.OpLookupEvents, &paging.CloudTrailRequest{MaxResults: 1}, kms.CodeUnavailable,
			"1 of the nodes"},
		{"key deletion", kms.OpDestructionStatus, key, kms.CodeUnavailable, "could not be searched"},
	})
}

// The lease ends while the request's record is written, and the record of the withheld response then fails.
func TestWithheldResponseNeedsItsAuditRecord(t *testing.T) {
	w := st.NewWorld(t, st.Options{})
	key := w.CreateKey(w.Alice)
	var audited atomic.Bool
	w.SetFaults(st.Faults{
		Audit: func([]byte) error {
			if audited.Swap(true) {
				return st.ErrFault
			}
			return nil
		},
		Lease: func() error {
			if audited.Load() {
				return kms.Errorf(kms.CodeNoLease, "The lease has expired.")
			}
			return nil
		},
	})
	st.Want(t, "encrypt", st.TryEncrypt(w.Node, w.Alice, key), kms.CodeAuditBlocked)
}

func TestAuditHeadIsNotAnchoredWithoutAKey(t *testing.T) {
	w, _ := st.AliceWorld(t, st.Options{})
	before := w.State().Index()
	st.Want(t, "anchor", w.AnchorAudit(t.Context(), chain.Head{Seq: 9, Time: 1}), kms.CodeNotFound)
	if w.State().Index() != before {
		t.Error("an anchor was written")
	}
}

func TestContendedAnchorIsNotReportedAsStored(t *testing.T) {
	w, _ := st.AliceWorld(t, st.Options{})
	_, err := w.AuditAnchor(t.Context())
	st.Want(t, "create the audit key", err, "")
	w.SetFaults(st.Faults{BeforePropose: func(*fsm.Txn) {
		w.Touch(t, func(ids catalog.IDs) fsm.Ref { return ids.AuditAnchor(w.Name) }, func(any) {})
	}})
	st.Want(t, "anchor", w.AnchorAudit(t.Context(), chain.Head{Seq: 9, Time: 1}), kms.CodeConflict)
}
