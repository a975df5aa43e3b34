package backup_test

import (
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestMergeSuspendsAnAccountThatRelease9Disabled(t *testing.T) {
	account := &kms.AccountRequest{AccountID: st.AliceID}
	for _, resumedHere := range []bool{false, true} {
		w := newWorld(t)
		alice := w.node.CreateAccount(st.AliceID)
		if resumedHere {
			w.do(kms.OpSuspendAccount, account)
		}
		lost := w.leaveBehind()
		lost.tenants().Touch(t, func(ids catalog.IDs) fsm.Ref { return ids.Account(st.AliceID) },
			func(body any) { body.(*kms.Account).Disabled = true })
		if resumedHere {
			w.do(kms.OpResumeAccount, account)
		}

		w.repeatRevocations(lost.save())
		_, err := w.node.Do(alice, kms.OpGetCallerIdentity, &kms.Empty{})
		st.Want(t, "after the merge", err, kms.CodeUnauthenticated)

		w.do(kms.OpResumeAccount, account)
		_, err = w.node.Do(alice, kms.OpGetCallerIdentity, &kms.Empty{})
		st.Want(t, "after resuming", err, "")
	}
}
