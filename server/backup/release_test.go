package backup_test

import (
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/server/backup"
	"github.com/lockstep-kms/lockstep/server/backup/store"
)

func TestNoBackupBeforeRelease(t *testing.T) {
	w := newWorld(t)
	w.must(w.stage(1))
	w.must(w.restore(1))
	for !w.node.Catalog.Sealed() { // A node seals itself after a restore.
		runtime.Gosched()
	}
	w.node.Unseal()
	dir := t.TempDir()
	s := &backup.Schedule{Keeper: w.keeper, Store: store.Directory{Path: dir}, Every: time.Hour,
		MayBackUp: func() (bool, bool) { return true, true }, OnEvent: func(string, string) {}, Logger: w.keeper.Logger}
	for want, waits := range []bool{true, false} {
		s.Look(t.Context())
		if files, err := os.ReadDir(dir); err != nil || len(files) != want || s.State().AwaitsRelease != waits {
			t.Errorf("want %d backups: %v, %v, %+v", want, files, err, s.State())
		}
		w.release()
	}
}
