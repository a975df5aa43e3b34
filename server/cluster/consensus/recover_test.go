package consensus

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/storage"
)

// TestHeard reads back from disk the highest index that any member reported.
func TestHeard(t *testing.T) {
	log, err := storage.OpenLog(t.TempDir(), storage.LogOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if index, err := highestApplied(log); index != 0 || err != nil {
		t.Errorf("with nothing remembered: %d, %v", index, err)
	}
	k, err := openProgressStore(log, false, false, 0)
	if err != nil {
		t.Fatal(err)
	}
	k.noteApplied(10)
	k.checkPeerProgress("ahead", progressReport{Starts: 1, Applied: 30, Last: 31})
	k.checkPeerProgress("behind", progressReport{Starts: 1, Applied: 5, Last: 5})
	if err := k.save(t.Context()); err != nil {
		t.Fatal(err)
	}
	if index, err := highestApplied(log); index != 30 || err != nil {
		t.Errorf("got %d, %v, want 30", index, err)
	}
}

// failingAfterStore is a log store that accepts only a given number of further writes.
type failingAfterStore struct {
	storage.Store
	writes *int
}

func (s failingAfterStore) write(f func() error) error {
	if *s.writes--; *s.writes < 0 {
		return syscall.EIO
	}
	return f()
}

func (s failingAfterStore) Set(key, value []byte) error {
	return s.write(func() error { return s.Store.Set(key, value) })
}

func (s failingAfterStore) DeleteRange(from, to uint64) error {
	return s.write(func() error { return s.Store.DeleteRange(from, to) })
}

// withLog calls f with the log of a node that has stopped.
func (a *singleNode) withLog(o storage.LogOptions, f func(*storage.LogStore) error) error {
	a.t.Helper()
	log, err := storage.OpenLog(a.cfg.Dir.RaftDir(), o)
	if err != nil {
		a.t.Fatal(err)
	}
	defer log.Close()
	return f(log)
}

// A recovery is interrupted at each of its writes in turn, starting with its snapshot.
func TestInterruptedRecoveryDoesNotStart(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "data")
	a := startAlone(t, path)
	a.put(1)
	a.stop()
	for _, writes := range []int{2, 2, 2, 3} {
		dying := storage.LogOptions{Wrap: func(s storage.Store) storage.Store { return failingAfterStore{s, &writes} }}
		try := func(log *storage.LogStore) error { _, err := recoverLog(a.cfg.Dir, log, true, nil); return err }
		if a.withLog(dying, try) == nil {
			t.Fatal("it was not interrupted")
		}
		if _, err := Open(t.Context(), a.cfg); !strings.Contains(fmt.Sprint(err), "operator recover --data-dir "+path) {
			t.Fatalf("a start: %v", err)
		}
	}
	if _, err := Recover(a.cfg.Dir, true, nil); err != nil {
		t.Fatal(err)
	}
	if keys := startAlone(t, path).fsm.View().Count(fsm.KindKey); keys != 1 {
		t.Errorf("%d keys after the recovery", keys)
	}
}

// A recovery that could not write its snapshot has no effect, whatever snapshots the node takes afterwards.
func TestRecoveryThatHasNotBegunIsForgotten(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "data")
	a := startAlone(t, path)
	a.stop()
	if err := a.withLog(storage.LogOptions{}, func(log *storage.LogStore) error { return noteRecovery(log, nil) }); err != nil {
		t.Fatal(err)
	}
	a = startAlone(t, path)
	a.saveAfter(1)
	a.stop()
	startAlone(t, path)
}

// Release 1 does not know the marker of a failed recovery, and continues in the old cluster.
func TestSnapshotOfTheOldClusterIsNoRecovery(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "data")
	a := startAlone(t, path)
	if err := errors.Join(noteRecovery(a.store, nil), a.AddNonvoter("other", "node2", 0, 0).Error()); err != nil {
		t.Fatal(err)
	}
	a.saveAfter(1)
	a.stop()
	startAlone(t, path)
}

// A former leader has installed a snapshot, and its log still ends with entries that were never committed.
func TestRecoveryLeavesOutWhatASnapshotHasSuperseded(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "data")
	a := startAlone(t, path)
	snapshot := a.saveAfter(1)
	a.stop()
	if err := a.withLog(storage.LogOptions{}, func(log *storage.LogStore) error {
		return log.StoreLog(&raft.Log{Index: snapshot.Index + 1, Term: snapshot.Term - 1, Data: fsm.EncodeCheckpoint(time.Now().UnixMilli())})
	}); err != nil {
		t.Fatal(err)
	}
	done, err := Recover(a.cfg.Dir, true, nil)
	if err != nil || done.Term != snapshot.Term {
		t.Fatalf("term %d, want %d; %v", done.Term, snapshot.Term, err)
	}
	if began := startAlone(t, path).fsm.View().Began(); began != done.Epoch {
		t.Errorf("it starts in epoch %d, want %d", began, done.Epoch)
	}
}
