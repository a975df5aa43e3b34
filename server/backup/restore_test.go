package backup_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestRestoreAsksBeforeItLoses(t *testing.T) {
	for name, c := range map[string]struct {
		since func(w *world)
		lost  []string
	}{
		"a key":      {func(w *world) { w.node.CreateKey(w.Root) }, []string{"is not in the backup"}},
		"a rotation": {func(w *world) { w.rotate(w.key) }, []string{"loses version 2"}},
		"a secret":   {func(w *world) { w.putSecret("kv/new", "a") }, []string{"kv/new is not in the backup"}},
		"a version":  {func(w *world) { w.putSecret("kv/old", "b") }, []string{"kv/old loses version 2"}},
		"a user": {func(w *world) { w.do(kms.OpCreateUser, &kms.CreateUserRequest{Name: "ann"}) },
			[]string{"ann is not in the backup"}},
		"a cancelled deletion": {func(w *world) {
			w.do(kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: w.key})
			w.saved = w.save()
			w.do(kms.OpCancelKeyDeletion, &kms.KeyRequest{KeyID: w.key})
		}, []string{"is pending deletion again"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.putSecret("kv/old", "a")
			w.saved = w.save()
			c.since(w)
			q := w.stageForRestore(w.saved)
			answer, _, err := w.keeper.RestoreSnapshot(t.Context(), q, nil)
			w.must(err)
			lists(t, answer.Lost, c.lost...)
			if answer.Restored || w.State().Epoch() != fsm.FirstEpoch {
				t.Fatalf("restored without a yes: %+v", answer)
			}
			q.Agreed = answer.List
			if answer, _, err = w.keeper.RestoreSnapshot(t.Context(), q, nil); err != nil || !answer.Restored {
				t.Fatalf("with a yes: %+v, %v", answer, err)
			}
		})
	}
}

func TestRestoreNamesRightsThroughAliasesAndTags(t *testing.T) {
	w := newWorld(t)
	other := w.node.CreateKey(w.Root)
	for _, name := range []string{"alias/deleted", "alias/moved", "alias/same"} {
		w.do(kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: name, TargetKeyID: w.key})
	}
	w.do(kms.OpTagResource, &kms.TagResourceRequest{KeyID: w.key, Tags: map[string]string{"team": "blue"}})
	w.saved = w.save()
	w.do(kms.OpDeleteAlias, &kms.DeleteAliasRequest{AliasName: "alias/deleted"})
	w.do(kms.OpUpdateAlias, &kms.UpdateAliasRequest{AliasName: "alias/moved", TargetKeyID: other})
	w.do(kms.OpUntagResource, &kms.UntagResourceRequest{KeyID: w.key, TagKeys: []string{"team"}})
	answer, _, err := w.keeper.RestoreSnapshot(t.Context(), w.stageForRestore(w.saved), nil)
	w.must(err)
	lists(t, answer.Revived, "alias/deleted points to key "+w.key, "alias/moved points to key "+w.key,
		"has the tags from the backup")
	if answer.Restored {
		t.Error("restored without a yes")
	}
}

func TestRestoreNeedsConsentWithoutListedDifferences(t *testing.T) {
	w := newWorld(t)
	var keys []string
	for range 22 {
		keys = append(keys, w.node.CreateKey(w.Root))
	}
	w.saved = w.save()
	for _, key := range keys {
		w.do(kms.OpEnableKeyRotation, &kms.EnableKeyRotationRequest{KeyID: key})
	}
	q := w.stageForRestore(w.saved)
	response, _, err := w.keeper.RestoreSnapshot(t.Context(), q, nil)
	w.must(err)
	notes := strings.Join(response.Notes, "\n")
	if strings.Count(notes, "returns to the backup's rotation schedule.") != 20 || !strings.Contains(notes, " 2 more") {
		t.Errorf("notes: %s", notes)
	}
	if response.Restored || len(response.Lost)+len(response.Revived) > 0 {
		t.Fatalf("got %+v, want no restore and no listed difference", response)
	}

	q.Agreed = response.List
	response, _, err = w.keeper.RestoreSnapshot(t.Context(), q, nil)
	if err != nil || !response.Restored {
		t.Errorf("with consent: got %+v, %v, want a restore", response, err)
	}
}

// Between saving the current state and the switch, no new key material or secret is acknowledged that the saved state
// would lack.
func TestNothingIsMadeBehindTheSavedState(t *testing.T) {
	w := newWorld(t)
	w.putSecret("kv/a", "1")
	w.beforeSwitch = func() {
		for op, q := range map[*kms.Operation]any{
			kms.OpCreateKey:         &kms.CreateKeyRequest{},
			kms.OpRotateKeyOnDemand: &kms.KeyRequest{KeyID: w.key},
			kms.OpPutSecret:         &kms.PutSecretRequest{Name: "kv/a", Value: []byte("{}")},
		} {
			if _, err := w.node.Do(w.Root, op, q); kms.CodeOf(err) != kms.CodeUnavailable {
				t.Errorf("%s behind the fence: %v", op.Name, err)
			}
		}
		w.do(kms.OpDisableKey, &kms.KeyRequest{KeyID: w.key}) // Revocations still work.
	}
	w.rollBack()
	w.node.CreateKey(w.Root)
}

func TestNoRestoreWithoutASavedState(t *testing.T) {
	w := newWorld(t)
	w.must(os.WriteFile(w.keeper.PreviousDir, nil, 0o600)) // A file is where the directory should be.
	q := w.stageForRestore(w.saved)
	q.Revive = true
	_, _, err := w.keeper.RestoreSnapshot(t.Context(), q, nil)
	if err == nil || !strings.Contains(err.Error(), "could not save the current state") {
		t.Fatal(err)
	}
	if w.State().Epoch() != fsm.FirstEpoch {
		t.Error("the state was replaced")
	}
	w.node.CreateKey(w.Root) // The fence is gone.
}

// The leader lifts the fence of a stalled node, after which that node's switch no longer applies.
func TestAbandonedFenceIsLifted(t *testing.T) {
	w := newWorld(t)
	w.beforeSwitch = func() {
		w.must(w.keeper.DropAbandoned(context.Background()))
		if _, err := w.node.Do(w.Root, kms.OpCreateKey, &kms.CreateKeyRequest{}); err == nil {
			t.Error("a fresh fence was lifted")
		}
		w.Advance(70 * time.Second)
		w.must(w.keeper.DropAbandoned(context.Background()))
		w.node.CreateKey(w.Root)
	}
	q := w.stageForRestore(w.saved)
	q.Revive = true
	if _, _, err := w.keeper.RestoreSnapshot(t.Context(), q, nil); kms.CodeOf(err) != kms.CodeConflict {
		t.Fatal(err)
	}
}

func TestSavedStateHasAnEnd(t *testing.T) {
	w := newWorld(t)
	w.rollBack()
	all := w.keeper.Copies().Previous
	if len(all) != 1 || all[0].Until.Sub(all[0].SavedAt) != backup.KeepPrevious {
		t.Fatalf("%+v", all)
	}
	if _, err := w.keeper.OpenPrevious(filepath.Base(all[0].File)); err != nil {
		t.Error(err)
	}
	if _, err := w.keeper.OpenPrevious("../before-restore/" + filepath.Base(all[0].File)); err == nil {
		t.Error("a path is served")
	}
	removes := func(when string, want int, gaps ...fsm.Gap) {
		t.Helper()
		clock, guard := w.State().PutClock(fsm.Clock{Seen: w.Now(), Gaps: gaps})
		w.Commit(&fsm.Txn{ID: servicetest.NewTxnID(), Event: "time.seen", Based: w.Now(),
			Guards: []fsm.Guard{guard}, Writes: []fsm.Write{clock}})
		if removed, err := w.keeper.RemovePrevious(); err != nil || len(removed) != want {
			t.Fatalf("%s: %v, %v", when, removed, err)
		}
	}
	w.Advance(backup.KeepPrevious + time.Hour)
	removes("before the release", 0)
	w.do(kms.OpRelease, &ceremony.ReleaseRequest{HoldDeletions: true})
	if removed, err := w.keeper.RemovePrevious(); err != nil || len(removed) > 0 {
		t.Fatalf("while deletions are held: %v, %v", removed, err)
	}
	w.release()
	removes("after a jump of the clocks", 0, fsm.Gap{From: w.Now() - (8 * day).Milliseconds(), To: w.Now()})
	removes("after its end", 1)

	w.rollBack()
	w.release()
	w.Advance(backup.KeepPrevious - time.Hour)
	removes("before its end", 0)
}

func (w *world) release() {
	w.t.Helper()
	if a := w.do(kms.OpRelease, &ceremony.ReleaseRequest{}).(*ceremony.ReleaseAnswer); !a.Released {
		w.t.Fatalf("got %+v, want a release", a)
	}
}

func TestPresentSharesOnAnOlderBackup(t *testing.T) {
	w := newWorld(t)
	made, err := w.rekey()
	w.must(err)
	w.must(w.finish(made))
	prefix := w.saved.Manifest.SharePrefix()
	if !strings.HasPrefix(string(w.KeyShare()), prefix) || strings.HasPrefix(string(made.Shares[0]), prefix) {
		t.Fatalf("%s does not tell the sets apart", prefix)
	}
	_, err = w.tryMerge(w.saved, ceremony.MergeSnapshotRequest{KeyShares: made.Shares})
	if kms.CodeOf(err) != kms.CodeShareSuperseded || !strings.Contains(err.Error(), prefix) {
		t.Error(err)
	}
}

func TestRestoreShowsTheAliasesOfKeys(t *testing.T) {
	w := newWorld(t)
	alias := func(key string, names ...string) {
		for _, name := range names {
			w.do(kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/" + name, TargetKeyID: key})
		}
	}
	alias(w.key, "then")
	w.saved = w.save()
	w.do(kms.OpDeleteAlias, &kms.DeleteAliasRequest{AliasName: "alias/then"})
	w.do(kms.OpDisableKey, &kms.KeyRequest{KeyID: w.key})
	made := w.node.CreateKey(w.Root)
	alias(made, "a", "b", "c", "d")
	answer, _, err := w.keeper.RestoreSnapshot(t.Context(), w.stageForRestore(w.saved), nil)
	w.must(err)
	lists(t, answer.Revived, "key "+w.key+" is enabled again (alias/then)", "alias/then points to key")
	lists(t, answer.Lost, "key "+made+" is not in the backup (alias/a, alias/b, alias/c and more)",
		"alias/a is", "alias/b is", "alias/c is", "alias/d is")
}

func TestRestoreSaysWhatBecomesOfASecret(t *testing.T) {
	w := newWorld(t)
	w.putSecret("kv/a", "1")
	w.saved = w.save()
	w.putSecret("kv/a", "2")
	answer, _, err := w.keeper.RestoreSnapshot(t.Context(), w.stageForRestore(w.saved), nil)
	w.must(err)
	lists(t, answer.Revived, "kv/a has version 1 as its current version again")
	lists(t, answer.Lost, "kv/a loses version 2")
}
