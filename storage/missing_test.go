package storage

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestMissingFilesAreNoticed(t *testing.T) {
	remove := func(name string) func(string, *LogStore) error {
		return func(dir string, _ *LogStore) error { return os.RemoveAll(filepath.Join(dir, name)) }
	}

	for name, row := range map[string]struct {
		change func(dir string, l *LogStore) error
		want   bool
	}{
		"directory deleted": {remove("."), true},
		"log deleted":       {remove("raft/raft.db"), true},
		"identity deleted":  {remove(nodeFile), true},
		"snapshot deleted":  {remove("raft/snapshots/1-1-1.snap"), true},
		"log replaced": {func(_ string, l *LogStore) error {
			return errors.Join(os.Rename(l.path, l.path+".old"), os.WriteFile(l.path, nil, 0o600))
		}, true},
		"moved and moved back": {func(dir string, l *LogStore) error {
			err := os.Rename(dir, dir+".old")
			l.checkFiles()
			l.checkFiles()
			return errors.Join(err, os.Rename(dir+".old", dir))
		}, false},
		"log rewritten": {func(_ string, l *LogStore) error { return l.Rewrite() }, false},
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data")
			must(t, os.MkdirAll(filepath.Join(dir, raftDir, snapshotsDir), 0o700))
			must(t, os.WriteFile(filepath.Join(dir, nodeFile), nil, 0o600))
			must(t, os.WriteFile(filepath.Join(dir, raftDir, snapshotsDir, "1-1-1.snap"), nil, 0o600))
			l := openLog(t, filepath.Join(dir, raftDir), LogOptions{Ticks: make(chan time.Time)})
			l.probeSpace()

			must(t, row.change(dir, l))
			l.writeLock.Lock() // as a write that waits for space does
			l.probeSpace()
			l.probeSpace()
			l.writeLock.Unlock()

			if got := l.FilesMissing(); got != row.want {
				t.Errorf("got %t, want %t", got, row.want)
			}
			must(t, l.StoreLogs(entries(1, 2))) // Memory may hold the last copy, so the node must go on.
		})
	}
}
