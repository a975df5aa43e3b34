package storage

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// A crash after any rename leaves a directory from which the next start keeps the whole old state.
func TestSetAsideSurvivesCrashes(t *testing.T) {
	ok := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	names := []string{raftDir, epochFile, nodeFile}
	for moved := range len(names) + 1 {
		path := t.TempDir()
		old, err := Open(path)
		ok(err)
		id := old.NodeID()
		ok(errors.Join(old.SetEpochs(1, 7), os.WriteFile(filepath.Join(old.RaftDir(), "log"), nil, 0o600)))
		ok(errors.Join(old.SetAside([]byte(`"note"`)), old.Close()))
		for _, name := range names[:moved] {
			ok(makePrivate(old.AsidePath(id)))
			ok(os.Rename(filepath.Join(path, name), filepath.Join(old.AsidePath(id), name)))
		}

		d, err := Open(path)
		ok(err)
		all, err := d.Asides()
		ok(err)
		_, newest := d.Epochs()
		if d.NodeID() == id || newest != 0 || len(all) != 1 || string(all[0].Note) != `"note"` {
			t.Fatalf("after %d renames: epoch %d, %+v", moved, newest, all)
		}
		kept, err := Open(all[0].Path)
		ok(err)
		_, err = os.Stat(filepath.Join(kept.RaftDir(), "log"))
		if _, newest := kept.Epochs(); err != nil || kept.NodeID() != id || newest != 7 {
			t.Errorf("after %d renames the old state is not whole: epoch %d, %v", moved, newest, err)
		}
		ok(errors.Join(kept.Close(), d.Close()))
	}
}
