package keys_test

import (
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

const oneDay = 24 * time.Hour

// caughtUp waits until the nodes have applied the whole log, because they look for due work in their applied state.
func caughtUp(t testing.TB, nodes ...*servicetest.Node) {
	t.Helper()
	for _, n := range nodes {
		if err := n.CatchUp(t.Context()); err != nil && !n.Catalog.Sealed() {
			t.Fatalf("%s: %v", n.Name, err)
		}
	}
}

// runDue runs the due work on the nodes and fails the test on any error.
func runDue(t testing.TB, nodes ...*servicetest.Node) {
	t.Helper()
	for _, n := range nodes {
		caughtUp(t, n)
		if err := n.RunDue(t.Context()); err != nil {
			t.Fatalf("%s: %v", n.Name, err)
		}
	}
}

// live counts the live records of a kind.
func live(w *world, kind fsm.Kind) (n int) {
	state := w.State()
	state.Ascend(kind, "", func(id fsm.ID, _ fsm.Record) bool {
		if _, ok := state.Get(kind, id); ok {
			n++
		}
		return true
	})
	return n
}

// A cancellation that arrives after the destruction has begun keeps the key, unless some material is already gone.
func TestLateCancellation(t *testing.T) {
	t.Run("grants are gone", func(t *testing.T) { cancelLate(t, false, "") })
	t.Run("material is gone", func(t *testing.T) { cancelLate(t, true, kms.CodeInvalidState) })
}

func cancelLate(t *testing.T, materialGoes bool, code kms.Code) {
	w := newWorld(t, servicetest.Options{})
	n := w.Cluster.Node(servicetest.Options{})
	key := w.CreateKey(w.Alice)
	for range 201 {
		w.Must(t, w.Alice, kms.OpCreateGrant, servicetest.GrantRequest(key))
	}
	w.Advance(time.Duration(w.ScheduleDeletion(t, key, 7).DeletionDate.UnixMilli()-w.Now()-50) * time.Millisecond)
	n.SetFaults(servicetest.Faults{Propose: func(txn *fsm.Txn) error {
		if txn.Event == "key.destroyed" {
			return servicetest.ErrFault
		}
		return nil
	}})
	first := true
	w.SetFaults(servicetest.Faults{BeforePropose: func(*fsm.Txn) {
		if first {
			first = false
			w.Advance(time.Second)
			caughtUp(t, n)
			n.RunDue(t.Context())
		} else if materialGoes { // The cancellation has been planned again and has seen the material.
			materialGoes = false
			v := w.State()
			v.Ascend(fsm.KindMaterial, "", func(id fsm.ID, r fsm.Record) bool {
				gone := fsm.Write{Kind: fsm.KindMaterial, ID: id, Revision: v.NextRevision(fsm.KindMaterial, id),
					Term: r.Term, Delete: true, Body: r.Body}
				w.Commit(&fsm.Txn{ID: servicetest.NewTxnID(), Event: "test", Based: w.Now(), Writes: []fsm.Write{gone}})
				return true
			})
		}
	}})
	_, err := w.Do(w.Alice, kms.OpCancelKeyDeletion, &kms.KeyRequest{KeyID: key})
	servicetest.Want(t, "cancel", err, code)
	if live(w, fsm.KindGrant) != 0 {
		t.Error("the destruction did not begin")
	}
}

// An alias survives if it is moved to another key while its old key is being destroyed.
func TestAliasLeavesADestroyedKey(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	n := w.Cluster.Node(servicetest.Options{})
	key, other := w.CreateKey(w.Alice), w.CreateKey(w.Alice)
	w.Must(t, w.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/a", TargetKeyID: key})
	w.ScheduleDeletion(t, key, 7)
	w.Advance(8 * oneDay)
	decided, mayMove, moved := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	first := true
	n.SetFaults(servicetest.Faults{BeforePropose: func(*fsm.Txn) {
		if first {
			first = false
			close(decided)
			<-mayMove
		}
	}})
	go func() {
		_, err := n.Do(w.Alice, kms.OpUpdateAlias, &kms.UpdateAliasRequest{AliasName: "alias/a", TargetKeyID: other})
		moved <- err
	}()
	<-decided
	w.CreateKey(w.Alice) // Force the destruction to be planned on a later state.
	begun := false
	w.SetFaults(servicetest.Faults{BeforePropose: func(txn *fsm.Txn) {
		if txn.Event == "key.destroyed" && !begun {
			begun = true
			close(mayMove)
			servicetest.Want(t, "move", <-moved, "")
		}
	}})
	runDue(t, w.Node)
	if got := w.describeKey(t, "alias/a").KeyID; got != other {
		t.Errorf("the alias names %s", got)
	}
	_, err := w.Do(w.Alice, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: key})
	servicetest.Want(t, "the key", err, kms.CodeNotFound)
}
