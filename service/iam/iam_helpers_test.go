package iam_test

import (
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func forbid(actions, resources string) kms.PolicyDocument {
	return servicetest.Policy(servicetest.Statement("Deny", actions, resources))
}

// entryOf returns the identity in a response.
func entryOf(answer any) kms.IdentityEntry {
	switch a := answer.(type) {
	case *kms.UserAnswer:
		return a.User
	case *kms.GroupAnswer:
		return a.Group
	case *kms.GetGroupAnswer:
		return a.Group
	case *kms.RoleAnswer:
		return a.Role
	}
	return kms.IdentityEntry{}
}

// fill writes n records into a scope directly, bypassing the service.
func (w *world) fill(t *testing.T, n int, scope func(catalog.IDs) fsm.ScopeID, ref func(catalog.IDs, int) (fsm.Ref, any)) {
	t.Helper()
	b := w.Barrier()
	defer b.Wipe()
	ids, state := catalog.NewIDs(b), w.State()
	for from := 0; from < n; from += 250 {
		var writes []fsm.Write
		for i := from; i < min(n, from+250); i++ {
			at, body := ref(ids, i)
			write, err := catalog.Write(b, at, state.Index()+uint64(n), body, scope(ids))
			if err != nil {
				t.Fatal(err)
			}
			writes = append(writes, write)
		}
		if o := w.Commit(&fsm.Txn{ID: servicetest.NewTxnID(), Event: "test.filled", Based: state.LogTime(), Writes: writes})[0]; o.Status != fsm.Applied {
			t.Fatalf("%+v", o)
		}
	}
	servicetest.Want(t, "catch up", w.CatchUp(t.Context()), "")
}
