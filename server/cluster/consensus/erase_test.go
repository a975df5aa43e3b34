package consensus

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
)

// fileWith returns a file below dir that contains the bytes, or "".
func fileWith(dir string, part []byte) (found string) {
	_ = filepath.WalkDir(dir, func(name string, _ fs.DirEntry, _ error) error {
		if content, _ := os.ReadFile(name); bytes.Contains(content, part) {
			found = name
		}
		return nil
	})
	return found
}

func TestDiscardedKeysAreErased(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	a := startAlone(t, dir)
	oldKeys := bytes.Repeat([]byte("old keys "), 500)
	config := fsm.Write{Kind: fsm.KindSealConfig, ID: "seal", Body: oldKeys}
	a.commit(config)
	a.saveAfter(1)
	a.commit(fsm.Write{Kind: config.Kind, ID: config.ID, Body: []byte("new keys")})
	a.commit(a.fsm.View().PutDiscard(fsm.Discard{Term: 2, Began: 7, Dropped: 8}))
	erased := func() {
		t.Helper()
		a.until("it has erased the keys", func() bool { return a.ErasedDiscard() == 7 })
		if name := fileWith(dir, oldKeys); name != "" {
			t.Errorf("%s has the old keys", name)
		}
		if kept, _ := a.snapshots.List(); len(kept) != keptSnapshots {
			t.Errorf("%d snapshots are left", len(kept))
		}
	}
	erased()

	config.Revision = 1 // A late transaction brings the old keys back into the log, although it is refused.
	late, err := fsm.EncodeBatch(1, []fsm.Txn{{ID: fsm.TxnID{1}, Event: "test", Writes: []fsm.Write{config}}})
	if err != nil || a.Apply(late, 0).Error() != nil || a.ErasedDiscard() != 0 {
		t.Fatalf("the node still reports that it has erased them: %v", err)
	}
	a.write()
	erased()

	a.stop()
	if a = startAlone(t, dir); a.ErasedDiscard() != 7 {
		t.Error("a restart has undone it")
	}
}

// The age of the log must include the entries that remain in free pages.
func TestLogAgeIncludesFreePages(t *testing.T) {
	t.Parallel()
	a := startAlone(t, t.TempDir(), func(c *Config) { c.Raft.TrailingLogs = 2 })
	a.saveAfter(5)
	a.until("the file is rewritten", func() bool { return a.eraser.last.Load().Since != 0 })
	before, _, err := a.OldestTimes()
	if err != nil {
		t.Fatal(err)
	}
	a.until("later entries have displaced those", func() bool {
		a.saveAfter(5)
		oldest, _ := a.oldestLogTime()
		return oldest > before
	})
	if now, _, err := a.OldestTimes(); a.eraser.last.Load().Since == before && (now != before || err != nil) {
		t.Errorf("the log claims to begin at %d, but has pages from %d: %v", now, before, err)
	}
}
