package consensus

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/storage"
)

// A node stops right after installing a leader's snapshot, or installs it under release 1. Its next start must drop the
// log from before the snapshot.
func TestStartDropsASupersededLog(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		change func(log *storage.LogStore, snapshot uint64) error
		kept   bool
	}{
		"it leads to the snapshot": {kept: true, change: func(*storage.LogStore, uint64) error { return nil }},
		"it has a gap there":       {change: func(log *storage.LogStore, at uint64) error { return log.DeleteRange(at, at) }},
		"it has another term there": {change: func(log *storage.LogStore, at uint64) error {
			return log.StoreLog(&raft.Log{Index: at, Term: 1, Type: raft.LogNoop})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			a := startAlone(t, dir)
			before, at := a.write(), a.write()
			if err := a.Snapshot().Error(); err != nil {
				t.Fatal(err)
			}
			after := a.write()
			a.stop()
			log, err := storage.OpenLog(filepath.Join(dir, "raft"), storage.LogOptions{})
			if err == nil {
				err = errors.Join(test.change(log, at), log.Close())
			}
			if err != nil {
				t.Fatal(err)
			}
			a = startAlone(t, dir)
			if err := a.entries.GetLog(before, new(raft.Log)); (err == nil) != test.kept {
				t.Errorf("an entry before the snapshot: %v", err)
			}
			if err := a.entries.GetLog(after, new(raft.Log)); err != nil {
				t.Errorf("an entry after the snapshot: %v", err)
			}
			a.write()
		})
	}
}
