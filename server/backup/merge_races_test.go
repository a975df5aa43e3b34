package backup_test

import (
	"testing"

	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// mergeBeside merges a backup, and has another node commit a change between the merge's decision and its proposal. That
// node lags, so it writes a lower revision than the merge, and only a guard keeps the merge from overwriting it.
func (w *world) mergeBeside(f *archive.File, op *kms.Operation, request any) {
	w.t.Helper()
	rival := w.Node(servicetest.Options{})
	rival.Lag(true)
	faults := servicetest.BeforeFirstProposal(func() {
		_, err := rival.Do(w.Root, op, request)
		servicetest.Want(w.t, op.Name, err, "")
	})
	faults.ReadStaged = w.keeper.ReadStaged
	w.node.SetFaults(faults)
	_, err := w.tryMerge(f, ceremony.MergeSnapshotRequest{Yes: true})
	w.must(err)
}

func TestMergeDoesNotEnableAKeyThatIsDisabledMeanwhile(t *testing.T) {
	w := newWorld(t)
	lost := worldOf(t, w.Fork(t))
	ciphertext := lost.rotate(w.key)
	w.mergeBeside(lost.save(), kms.OpDisableKey, &kms.KeyRequest{KeyID: w.key})
	w.decrypts(kms.CodeKeyDisabled, ciphertext)
	w.enable(w.key)
	w.decrypts("", ciphertext)
}

func TestMergeDoesNotUndeleteAVersionThatIsDeletedMeanwhile(t *testing.T) {
	w := newWorld(t)
	w.putSecret("kv/a", "leaked")
	lost := worldOf(t, w.Fork(t))
	lost.putSecret("kv/a", "lost")
	w.mergeBeside(lost.save(), kms.OpDeleteSecretVersions, &kms.SecretVersionsRequest{Name: "kv/a", Versions: []int{1}})
	w.secretIs("kv/a", "-", "lost")
}

// A merge adds a key to a disconnected store without writing the store's own record.
func TestKeyStoreIsNotDeletedUnderAMergedKey(t *testing.T) {
	w := newWorld(t)
	do := servicetest.Caller(func(op *kms.Operation, q any) (any, error) { return w.node.Do(w.Root, op, q) })
	store := do.NewStore(t, "hsm")
	w.saved = w.save()
	do.NewKey(t, servicetest.KeyIn(store, "a"))
	previous := w.rollBack()
	w.do(kms.OpDisconnectCustomKeyStore, store)

	other := w.Node(servicetest.Options{})
	other.SetFaults(servicetest.BeforeFirstProposal(func() { w.merge(previous) }))
	_, err := other.Do(w.Root, kms.OpDeleteCustomKeyStore, store)
	servicetest.Want(t, "deleting the store", err, kms.CodeKeyStoreHasKeys)
}

func TestMergeRefusesABackupOfAHigherLevel(t *testing.T) {
	w := worldAt(t, level.Floor)
	lost := worldOf(t, w.Fork(t))
	lost.TakeLevel()
	key := lost.node.CreateKey(w.Root)
	higher := lost.save()
	_, err := w.tryMerge(higher, ceremony.MergeSnapshotRequest{Yes: true})
	servicetest.Want(t, "merging", err, kms.CodeLevelNotTaken)
	w.TakeLevel()
	w.merge(higher)
	w.enable(key)
}
