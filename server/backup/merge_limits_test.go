package backup_test

import (
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestMergeKnowsThatDeletionsAreForgotten(t *testing.T) {
	w := newWorld(t)
	w.putSecret("kv/a", "leaked")
	w.do(kms.OpCreateMount, &kms.CreateMountRequest{Path: "team", Type: kms.MountKV})
	old := w.save()
	w.do(kms.OpDestroySecret, &kms.SecretRequest{Name: "kv/a"})
	w.do(kms.OpDeleteMount, &kms.MountRequest{Path: "team"})
	w.Advance(time.Second)
	churn := func(account string) {
		owner := w.node.Catalog.View().IDs().TombstonesOf(account)
		w.Bury(fsm.KindSecret, owner, fsm.MaxTombstones+1)
		w.Bury(fsm.KindMount, owner, fsm.MaxTombstones+1)
	}
	churn(servicetest.BobID)
	lists(t, w.merge(old).Left, "kv/a was destroyed on purpose")

	churn(servicetest.Operator)
	answer := w.merge(old)
	lists(t, answer.Added)
	lists(t, answer.Left, "may have been removed on purpose", "kv/a may have been destroyed on purpose")
	w.mergeNamed(old, nil, []string{"kv/a"})
	w.secretIs("kv/a", "leaked")

	w.Advance(8 * day)
	for range 10 {
		w.DropTombstones()
	}
	lists(t, w.merge(old).Added, "is restored; it may have been removed on purpose")
}

func TestMergeIntoAFullAccount(t *testing.T) {
	w := newWorld(t)
	key := w.node.CreateKey(w.Root)
	previous := w.rollBack()
	w.node = w.Node(servicetest.Options{Limits: gate.Limits{MaxKeyBytes: 1}})
	w.node.SetFaults(servicetest.Faults{ReadStaged: w.keeper.ReadStaged})
	lists(t, w.merge(previous).Left)
	w.enable(key)
}
