package consensus

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/storage"
)

// flip corrupts a snapshot's file at the given percentage of its length.
func (a *singleNode) flip(m *raft.SnapshotMeta, percent int) {
	path := filepath.Join(a.cfg.Dir.RaftDir(), "snapshots", m.ID+".snap")
	content, err := os.ReadFile(path)
	if err == nil {
		content[len(content)*percent/100] ^= 1
		err = os.WriteFile(path, content, 0o600)
	}
	if err != nil {
		a.t.Fatal(err)
	}
}

// sends picks a snapshot as a leader would, and returns its index, or 0 if there is none.
func (a *singleNode) sends() uint64 {
	store := inspectingStore{a.snapshots, a.Node}
	if all, _ := store.List(); len(all) > 0 {
		if meta, state, err := store.Open(all[0].ID); err == nil && state.Close() == nil {
			return meta.Index
		}
	}
	return 0
}

func TestLeaderSendsTheSnapshotThatItStartedFrom(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	a := startAlone(t, dir)
	older, newer := a.saveAfter(1), a.saveAfter(1)
	a.stop()
	a.flip(newer, 90)
	if got := startAlone(t, dir).sends(); got != older.Index {
		t.Errorf("it sends the snapshot at %d, want %d", got, older.Index)
	}
}

func TestSnapshotThatGoesBadIsWrittenAnew(t *testing.T) {
	t.Parallel()
	a := startAlone(t, filepath.Join(t.TempDir(), "data"))
	a.saveAfter(1)
	for _, where := range []int{0, 90} { // Corrupt the metadata first, then the state.
		newest := a.saveAfter(1)
		a.flip(newest, where)
		a.until("it has a snapshot to send", func() bool { return a.sends() == newest.Index })
		a.until("the damaged file is gone", func() bool {
			_, _, err := a.snapshots.Open(newest.ID)
			return os.IsNotExist(err)
		})
		if kept, _ := a.snapshots.List(); len(kept) != keptSnapshots {
			t.Errorf("%d intact snapshots are kept", len(kept))
		}
	}
}

// Raft does not back off if it has no snapshot to send, and a leadership transfer retries immediately.
func TestMissingSnapshotTakesTime(t *testing.T) {
	t.Parallel()
	a := startAlone(t, t.TempDir())
	store := inspectingStore{a.snapshots, a.Node}
	synctest.Test(t, func(t *testing.T) {
		begun := time.Now()
		if all, _ := store.List(); len(all) > 0 || time.Since(begun) == 0 {
			t.Errorf("List returned %v after %v", all, time.Since(begun))
		}
		begun = time.Now()
		if _, _, err := store.Open("missing"); err == nil || time.Since(begun) == 0 {
			t.Errorf("Open returned %v after %v", err, time.Since(begun))
		}
	})
}

type termless struct{ storage.Store }

func (s termless) Set(key, value []byte) error {
	if string(key) == "CurrentTerm" {
		return syscall.EIO
	}
	return s.Store.Set(key, value)
}

func TestDiskThatFailsDuringTheStartIsAnError(t *testing.T) {
	t.Parallel()
	a := startAlone(t, filepath.Join(t.TempDir(), "data"))
	a.stop()
	cfg := a.cfg
	cfg.Log.Wrap = func(s storage.Store) storage.Store { return termless{s} }
	if _, err := Open(t.Context(), cfg); !strings.Contains(fmt.Sprint(err), syscall.EIO.Error()) {
		t.Errorf("a start: %v", err)
	}
	log, err := storage.OpenLog(cfg.Dir.RaftDir(), cfg.Log)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if _, err := recoverLog(cfg.Dir, log, false, nil); !strings.Contains(fmt.Sprint(err), syscall.EIO.Error()) {
		t.Errorf("a recovery: %v", err)
	}
}

// A recovery moves the whole log into a snapshot.
func TestOlderSnapshotDoesNotStandInForThatOfARecovery(t *testing.T) {
	t.Parallel()
	for _, where := range []int{0, 90} {
		a := startAlone(t, filepath.Join(t.TempDir(), "data"))
		a.saveAfter(1)
		a.write()
		a.stop()
		if _, err := Recover(a.cfg.Dir, true, nil); err != nil {
			t.Fatal(err)
		}
		a.flip(a.newest(), where)
		if _, err := Recover(a.cfg.Dir, false, nil); !strings.Contains(fmt.Sprint(err), "does not reach") {
			t.Fatalf("the directory opens without its last write: %v", err)
		}
	}
}
