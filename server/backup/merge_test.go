package backup_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

const day = 24 * time.Hour

func (w *world) enable(key string) { w.t.Helper(); w.do(kms.OpEnableKey, &kms.KeyRequest{KeyID: key}) }

// destroy schedules a key's deletion and waits until the key is destroyed.
func (w *world) destroy(key string) {
	w.t.Helper()
	w.do(kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: key, PendingWindowInDays: new(7)})
	w.Advance(8 * day)
	w.must(w.node.RunDue(w.t.Context()))
	if _, err := w.node.Do(w.Root, kms.OpDescribeKey,
		&kms.DescribeKeyRequest{KeyID: key}); kms.CodeOf(err) != kms.CodeNotFound {
		w.t.Fatalf("the key is not destroyed: %v", err)
	}
}

func (w *world) materials() (n int) {
	w.State().Ascend(fsm.KindMaterial, "", func(fsm.ID, fsm.Record) bool { n++; return true })
	return n
}

func TestMergeUndoesARestore(t *testing.T) {
	w := newWorld(t)
	policy := `{"Version":"2012-10-17","Statement":{"Sid":"Own","Effect":"Allow","Principal":{"AWS":"` +
		servicetest.Operator + `"},"Action":"kms:*","Resource":"*"}}`
	made := w.do(kms.OpCreateKey, &kms.CreateKeyRequest{AliasName: "alias/made", Policy: kms.PolicyDocument(policy)})
	key := made.(*kms.KeyAnswer).Key.KeyID
	w.do(kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/taken", TargetKeyID: key})
	ofNew, ofRotated := w.encrypt(key), w.rotate(w.key)
	current := w.describe(w.key).CurrentKeyMaterialID
	w.putSecret("kv/db", "one", "two")
	tenant := w.node.CreateAccount("111111111111")
	tenantKey := w.node.CreateKey(tenant)
	previous := w.rollBack()
	w.decrypts(kms.CodeInvalidCiphertext, ofRotated)
	w.do(kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/taken", TargetKeyID: w.key})
	w.putSecret("kv/other", "under a second managed key")

	asked, err := w.tryMerge(previous, ceremony.MergeSnapshotRequest{Agreed: strings.Repeat("0", 32)})
	if w.must(err); asked.Merged {
		t.Fatal("merged without a yes")
	}
	w.decrypts(kms.CodeInvalidCiphertext, ofRotated)
	lists(t, w.merge(previous).Left, "alias/taken now points to another key", "alias/aws/kv now points to another key")

	w.decrypts("", ofRotated)
	w.decrypts(kms.CodeKeyDisabled, ofNew)
	w.enable(w.describe("alias/made").KeyID)
	w.decrypts("", ofNew)
	w.secretIs("kv/db", "one", "two")
	w.secretIs("kv/other", "under a second managed key")
	got := w.do(kms.OpGetKeyPolicy, &kms.KeyRequest{KeyID: key}).(*kms.GetKeyPolicyAnswer)
	if k := w.describe("alias/taken"); k.KeyID != w.key || k.CurrentKeyMaterialID != current || !k.Enabled ||
		!strings.Contains(string(got.Policy), "Own") {
		t.Errorf("%+v, %s", k, got.Policy)
	}
	if _, err := w.node.Do(tenant, kms.OpEnableKey, &kms.KeyRequest{KeyID: tenantKey}); err != nil {
		t.Errorf("the account's root cannot enable its key: %v", err)
	}
	if n := strings.Count(string(w.node.Lines()), `"eventName":"MergeKey"`); n != 4 {
		t.Errorf("%d keys are on the trail, want 4", n)
	}
	merged := w.do(kms.OpLookupEvents, &kms.LookupEventsRequest{EventName: "MergeResource", Limit: 1})
	if e := merged.(*kms.LookupEventsAnswer).Events; len(e) != 1 ||
		!strings.Contains(string(e[0]), `kv/db","accountId":"`+servicetest.Operator+`","type":"Lockstep::Secret"`) {
		t.Errorf("the secret's audit event: %s", e)
	}
}

func TestMergeOfAKeyThatBothHistoriesRotated(t *testing.T) {
	w := newWorld(t)
	w.do(kms.OpPutSecret, &kms.PutSecretRequest{Name: "kv/a", KeyID: w.key, Value: []byte(`{"v":"old"}`)})
	w.saved = w.save()
	all := [][]byte{w.encrypt(w.key), w.rotate(w.key), w.rotate(w.key)}
	w.putSecret("kv/a", "theirs")
	previous := w.rollBack()
	all = append(all, w.rotate(w.key))
	current := w.describe(w.key).CurrentKeyMaterialID
	lists(t, w.merge(previous).Added, "backup's version 2", "backup's version 3", "gets version 2")
	if w.describe(w.key).CurrentKeyMaterialID != current {
		t.Error("the merge changed the material that encrypts")
	}
	all = append(all, w.encrypt(w.key), w.rotate(w.key))
	w.decrypts("", all...)
	w.secretIs("kv/a", "old", "theirs")

	var ids []string
	for q := (&kms.ListKeyRotationsRequest{KeyID: w.key, Limit: 1}); ; {
		page := w.do(kms.OpListKeyRotations, q).(*kms.ListKeyRotationsAnswer)
		ids = append(ids, page.Rotations[0].KeyMaterialState)
		if q.Marker = page.NextMarker; q.Marker == "" {
			break
		}
	}
	if fmt.Sprint(ids) != "[NON_CURRENT NON_CURRENT NON_CURRENT CURRENT]" {
		t.Errorf("rotations: %v", ids)
	}

	// Merged material survives another mistaken restore, and is destroyed with its key.
	lists(t, w.merge(w.rollBack()).Left)
	w.decrypts("", all...)
	w.do(kms.OpDestroySecret, &kms.SecretRequest{Name: "kv/a"})
	w.release()
	w.destroy(w.key)
	if n := w.materials(); n != 0 {
		t.Errorf("%d materials outlive their key", n)
	}
}

func TestDestroyedKeyComesBackOnlyByName(t *testing.T) {
	for name, c := range map[string]struct {
		then func(w *world)
		says string
	}{
		"with its tombstone": {func(*world) {}, "was destroyed on purpose"},
		"without its tombstone": {func(w *world) { w.Advance(8 * day); w.DropTombstones() },
			"may have been destroyed"},
		"after a restore to before it was made": {func(w *world) { w.rollBack() }, "may have been destroyed"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			key := w.do(kms.OpCreateKey, &kms.CreateKeyRequest{AliasName: "alias/gone"}).(*kms.KeyAnswer).Key.KeyID
			ciphertext, old := w.encrypt(key), w.save()
			w.destroy(key)
			c.then(w)
			answer := w.merge(old)
			lists(t, answer.Added)
			lists(t, answer.Left, c.says)
			_, err := w.tryMerge(old, ceremony.MergeSnapshotRequest{Keys: []string{"alias/typo"}, Yes: true})
			if kms.CodeOf(err) != kms.CodeNotFound {
				t.Errorf("a name that the backup lacks: %v", err)
			}
			w.merge(old, "alias/gone")
			w.decrypts(kms.CodeKeyDisabled, ciphertext)
			w.enable(key)
			w.decrypts("", ciphertext)
		})
	}
}

// As long as the state saved by a restore is kept, it can be merged without naming its keys.
func TestLateMergeOfTheSavedState(t *testing.T) {
	w := newWorld(t)
	key := w.node.CreateKey(w.Root)
	w.putSecret("kv/a", "1")
	previous := w.rollBack()
	w.Advance(29 * day)
	w.DropTombstones()
	lists(t, w.merge(previous).Left)
	w.enable(key)
	w.secretIs("kv/a", "1")
}

func TestMergeOfSecrets(t *testing.T) {
	w := newWorld(t)
	for _, name := range []string{"kv/both", "kv/destroyed", "kv/version"} {
		w.putSecret(name, "1", "2")
	}
	w.saved = w.save()
	w.putSecret("kv/both", "theirs 3", "theirs 4")
	w.putSecret("kv/hidden", "1", "2")
	w.do(kms.OpDestroySecretVersions, &kms.SecretVersionsRequest{Name: "kv/hidden", Versions: []int{2}})
	var large []string // more values than fit into one transaction
	for i := range 12 {
		large = append(large, strings.Repeat(string(rune('a'+i)), 30_000))
	}
	w.putSecret("kv/large", large...)
	previous := w.rollBack()
	w.putSecret("kv/both", "ours 3")
	w.do(kms.OpDestroySecret, &kms.SecretRequest{Name: "kv/destroyed"})
	w.do(kms.OpDestroySecretVersions, &kms.SecretVersionsRequest{Name: "kv/version", Versions: []int{1}})

	lists(t, w.merge(previous).Left, "kv/destroyed was destroyed on purpose", "version 1 that was destroyed on purpose")
	w.secretIs("kv/both", "1", "2", "theirs 3", "theirs 4", "ours 3")
	w.secretIs("kv/hidden", "1", "-")
	w.secretIs("kv/large", large...)
	w.secretIs("kv/version", "-", "2")
	w.mergeNamed(previous, nil, []string{"kv/destroyed", "kv/version"})
	w.secretIs("kv/destroyed", "1", "2")
	w.secretIs("kv/version", "1", "2")
}

func TestDestroyedSecretStaysAway(t *testing.T) {
	for name, then := range map[string]func(w *world){
		"its name is used again":              func(w *world) { w.putSecret("kv/a", "new") },
		"a restore has dropped its tombstone": func(w *world) { w.rollBack() },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.putSecret("kv/a", "leaked")
			old := w.save()
			w.Advance(day)
			w.do(kms.OpDestroySecret, &kms.SecretRequest{Name: "kv/a"})
			then(w)
			lists(t, w.merge(old).Left, "destroyed on purpose")
		})
	}
}

func TestSecretDestroyedAfterAFailoverStaysAway(t *testing.T) {
	w := newWorld(t)
	w.putSecret("kv/a", "leaked")
	old := w.save()
	w.beginFailoverEpoch()
	w.Advance(day)
	w.do(kms.OpDestroySecret, &kms.SecretRequest{Name: "kv/a"})
	w.putSecret("kv/a", "new")
	lists(t, w.merge(old).Left, "was destroyed on purpose")
	w.secretIs("kv/a", "new")
}

// A secret that has the maximum number of versions, nearly all of them destroyed, still accepts the backup's newer
// versions.
func TestMergeOfAMuchWrittenSecret(t *testing.T) {
	w := newWorld(t)
	w.do(kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "kv/a", MaxVersions: new(2)})
	for range 251 {
		w.putSecret("kv/a", "old")
	}
	w.saved = w.save()
	w.putSecret("kv/a", "newest")
	w.merge(w.rollBack())
	got := w.do(kms.OpGetSecret, &kms.GetSecretRequest{Name: "kv/a"}).(*kms.GetSecretAnswer)
	if !strings.Contains(string(got.Value), "newest") {
		t.Errorf("version %d is current", got.Version.Version)
	}
}

func TestNoOlderValueBecomesCurrent(t *testing.T) {
	w := newWorld(t)
	first, second := w.node.CreateKey(w.Root), w.node.CreateKey(w.Root)
	for _, key := range []string{first, second} {
		w.do(kms.OpPutSecret, &kms.PutSecretRequest{Name: "kv/a", KeyID: key, Value: []byte(`{"v":"1"}`)})
	}
	answer := w.merge(w.rollBack(), first)
	lists(t, answer.Added, "is restored")
	lists(t, answer.Left, "needs key "+second)
}

func TestSecretDoesNotComeUnderAKeyThatIsToBeDeleted(t *testing.T) {
	w := newWorld(t)
	w.do(kms.OpPutSecret, &kms.PutSecretRequest{Name: "kv/a", KeyID: w.key, Value: []byte(`{"v":"1"}`)})
	previous := w.rollBack()
	w.do(kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: w.key})
	lists(t, w.merge(previous).Left, "cancel its deletion", "is pending deletion here but not in the backup")
	w.do(kms.OpCancelKeyDeletion, &kms.KeyRequest{KeyID: w.key})
	w.enable(w.key)
	w.merge(previous)
	w.secretIs("kv/a", "1")
}

func TestMergeOfImportedMaterial(t *testing.T) {
	w := newWorld(t)
	key := w.do(kms.OpCreateKey, &kms.CreateKeyRequest{Origin: kms.OriginExternal}).(*kms.KeyAnswer).Key.KeyID
	w.saved = w.save()
	first := w.importInto(key, "")
	ofFirst := w.encrypt(key)
	previous := w.rollBack()
	w.merge(previous)
	w.decrypts(kms.CodeKeyDisabled, ofFirst)

	w.do(kms.OpDeleteImportedKeyMaterial, &kms.DeleteImportedKeyMaterialRequest{KeyID: key, KeyMaterialID: first})
	lists(t, w.merge(previous).Left, "merge the key with --key")
	w.merge(previous, key)
	w.enable(key)
	w.decrypts("", ofFirst)

	// Each history has imported different material as version 1.
	w.rollBack()
	w.importInto(key, "")
	w.merge(previous)
	w.decrypts("", ofFirst, w.encrypt(key))
	answer := w.do(kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: ofFirst}).(*kms.DecryptAnswer)
	before := w.materials()
	w.do(kms.OpDeleteImportedKeyMaterial, &kms.DeleteImportedKeyMaterialRequest{KeyID: key,
		KeyMaterialID: answer.KeyMaterialID})
	w.decrypts(kms.CodeInvalidCiphertext, ofFirst)
	if lists(t, w.merge(previous).Added); w.materials() != before-1 {
		t.Error("deleted merged material has a record")
	}
}

func TestMergeOfAMultiRegionKey(t *testing.T) {
	w := newWorld(t)
	key := w.do(kms.OpCreateKey, &kms.CreateKeyRequest{MultiRegion: true}).(*kms.KeyAnswer).Key.KeyID
	w.saved = w.save()
	w.do(kms.OpReplicateKey, &kms.ReplicateKeyRequest{KeyID: key, ReplicaRegion: "eu-west-1"})
	theirs := w.rotate(key)
	previous := w.rollBack()
	ours := w.rotate(key)
	w.merge(previous)
	abroad := func(op *kms.Operation, request any) {
		t.Helper()
		call := servicetest.Call(w.Root, op, request)
		call.Region = "eu-west-1"
		_, err := w.node.Service.Do(t.Context(), call)
		w.must(err)
	}
	abroad(kms.OpEnableKey, &kms.KeyRequest{KeyID: key})
	for _, ciphertext := range [][]byte{theirs, ours, w.rotate(key)} {
		w.decrypts("", ciphertext)
		abroad(kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: ciphertext})
	}
}

func TestMergeOfVeryManyVersions(t *testing.T) {
	w := newWorld(t)
	w.do(kms.OpEnableKeyRotation, &kms.EnableKeyRotationRequest{KeyID: w.key, RotationPeriodInDays: new(90)})
	var all [][]byte
	for range fsm.MaxWrites + 1 {
		w.Advance(92 * day)
		w.must(w.node.RunDue(t.Context()))
		all = append(all, w.encrypt(w.key))
	}
	w.merge(w.rollBack())
	w.decrypts("", all...)
}

// An interrupted merge reports the interruption, and the next merge adds the rest.
func TestInterruptedMerge(t *testing.T) {
	w := newWorld(t)
	keys := []string{w.node.CreateKey(w.Root), w.node.CreateKey(w.Root)}
	previous := w.rollBack()
	w.node.SetFaults(servicetest.Faults{ReadStaged: w.keeper.ReadStaged,
		AfterPropose: func(*fsm.Txn) error { return kms.Errorf(kms.CodeOutcomeUnknown, "The leader is gone.") }})
	_, err := w.tryMerge(previous, ceremony.MergeSnapshotRequest{Yes: true})
	if kms.CodeOf(err) != kms.CodeOutcomeUnknown || !strings.Contains(err.Error(), "run the merge again") {
		t.Fatal(err)
	}
	w.node.SetFaults(servicetest.Faults{ReadStaged: w.keeper.ReadStaged})
	w.merge(previous)
	for _, key := range keys {
		w.enable(key)
	}
}

// Another cluster's backup is refused because of its keys, even if it carries this cluster's id.
func TestRestoreRefusesForeignKeysUnderTheClusterID(t *testing.T) {
	w, forger := newWorld(t), newWorld(t)
	ciphertext := w.encrypt(w.key)
	w.keeper.ClusterID, w.saved = forger.keeper.ClusterID, forger.saved
	for _, drill := range []bool{true, false} {
		w.must(w.stage(1))
		_, _, err := w.keeper.RestoreSnapshot(t.Context(), &ceremony.RestoreSnapshotRequest{Stage: stage(1), Parts: 1,
			Proof: w.saved.Proof, KeyShares: []kms.SensitiveString{forger.KeyShare()}, Revive: true, Drill: drill}, nil)
		if kms.CodeOf(err) != kms.CodeConflict || !strings.Contains(err.Error(), "forged") {
			t.Fatalf("drill %t: %v", drill, err)
		}
	}
	w.decrypts("", ciphertext)
}

func TestMergeRefusesAnotherCluster(t *testing.T) {
	w, other := newWorld(t), newWorld(t)
	w.keeper.ClusterID = other.keeper.ClusterID
	_, err := w.tryMerge(other.saved, ceremony.MergeSnapshotRequest{Yes: true,
		KeyShares: []kms.SensitiveString{other.KeyShare()}})
	if kms.CodeOf(err) != kms.CodeConflict || !strings.Contains(err.Error(), "another cluster") {
		t.Error(err)
	}
	if w.State().StagedAt() != 0 {
		t.Error("the refused backup stays staged")
	}
}
