package offline

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/storage"
)

// A backup made from the rest of the directory would silently lack keys.
func TestDamagedDirectoryYieldsNoState(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	dir, err := storage.Open(path)
	check(t, err)
	snapshots, err := storage.OpenSnapshots(dir.RaftDir(), 2, nil)
	check(t, err)
	sink, err := snapshots.Create(raft.SnapshotVersionMax, 5, 3, raft.Configuration{}, 1, nil)
	check(t, err)
	_, err = sink.Write([]byte("not a state"))
	check(t, errors.Join(err, sink.Close()))
	log, err := storage.OpenLog(dir.RaftDir(), storage.LogOptions{})
	check(t, err)
	check(t, errors.Join(log.Close(), dir.Close()))

	state, err := ReadState(path)
	if err == nil || !strings.Contains(err.Error(), DamageAdvice) || state.View() != nil {
		t.Errorf("got %v", err)
	}
}
