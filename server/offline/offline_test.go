package offline

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/storage"
)

func TestEntriesOfAnEarlierTermAfterASnapshotDoNotCount(t *testing.T) {
	for term, last := range map[uint64]uint64{2: 5, 3: 6} {
		path := filepath.Join(t.TempDir(), "data")
		dir, err := storage.Open(path)
		check(t, err)
		snapshots, err := storage.OpenSnapshots(dir.RaftDir(), 2, nil)
		check(t, err)
		state := fsm.New(fsm.Options{})
		state.Apply(&raft.Log{Index: 5, Term: 3, Data: fsm.EncodeCheckpoint(1000)})
		snapshot, err := state.Snapshot()
		check(t, err)
		sink, err := snapshots.Create(raft.SnapshotVersionMax, 5, 3, raft.Configuration{}, 1, nil)
		check(t, err)
		check(t, snapshot.Persist(sink))
		log, err := storage.OpenLog(dir.RaftDir(), storage.LogOptions{})
		check(t, err)
		check(t, errors.Join(log.StoreLog(&raft.Log{Index: 6, Term: term, Data: fsm.EncodeCheckpoint(2000)}), log.Close(), dir.Close()))

		kept, err := ReadState(path)
		if check(t, err); kept.Last != last || kept.view.Index() != last {
			t.Errorf("with an entry of term %d it ends at %d and has applied %d, want %d", term, kept.Last, kept.view.Index(), last)
		}
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
