package backup_test

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/server/backup"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
)

// listing is a store that can only be listed.
type listing struct {
	store.Store
	list func() error
}

func (l listing) List(context.Context) ([]store.File, error) { return nil, l.list() }

// restoreBeside restores a backup to empty nodes whose backup.to is the store, and returns the notes about that store.
func (w *world) restoreBeside(p store.Store, f *archive.File) (notes string) {
	w.t.Helper()
	empty := *w
	empty.keeper = w.emptyCluster()
	empty.keeper.Backups = &backup.Schedule{Keeper: empty.keeper, Store: p, To: "/backups", Logger: w.keeper.Logger}
	answer, _, err := empty.keeper.RestoreSnapshot(w.t.Context(), empty.stageForRestore(f), nil)
	if err != nil || !answer.Restored {
		w.t.Fatalf("%+v, %v", answer, err)
	}
	for _, note := range answer.Notes {
		if strings.Contains(note, "later backup") {
			notes += note
		}
	}
	return notes
}

func TestRestoreToEmptyNodesNamesALaterBackup(t *testing.T) {
	w, other := newWorld(t), newWorld(t)
	dir := store.Directory{Path: filepath.Join(t.TempDir(), "backups")}
	name := func(w *world, day int) string {
		return archive.Name{Cluster: w.keeper.ClusterID(), Epoch: w.State().Epoch(), Node: "a",
			Made: time.UnixMilli(w.Now()).AddDate(0, 0, day)}.String()
	}
	schedule := func(w *world, day int) string {
		name := name(w, day)
		w.must(os.MkdirAll(dir.Path, 0o700))
		f, err := os.Create(filepath.Join(dir.Path, name))
		w.must(err)
		defer f.Close()
		_, err = w.keeper.Write(f)
		w.must(err)
		return name
	}
	notes := func(when string, f *archive.File, want string) {
		t.Helper()
		if got := w.restoreBeside(dir, f); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: the notes are %q, want %q", when, got, want)
		}
	}
	notes("without a directory", w.saved, "does not exist")
	other.node.CreateKey(other.Root)
	schedule(other, 9)
	notes("with another cluster's backup", w.saved, "")
	first := schedule(w, 1)
	notes("with a backup of the same state", w.saved, "")
	w.node.CreateKey(w.Root)
	notes("with an earlier backup", w.save(), "")
	later := schedule(w, 3)
	merge := "To keep those, merge it after the restore and before you resume deletions: /backups/"
	notes("with a later backup", w.saved, merge+later)

	// Neither a misdated nor a damaged backup hides it.
	w.must(os.Rename(filepath.Join(dir.Path, first), filepath.Join(dir.Path, name(w, 400))))
	notes("with a misdated backup", w.saved, merge+later)
	w.must(os.WriteFile(filepath.Join(dir.Path, name(w, 401)), nil, 0o600))
	notes("with a damaged backup", w.saved, merge+later)
	notes("with a damaged backup", w.saved, "log has the cause): /backups/"+name(w, 401))

	before := w.saved
	w.rollBack()
	notes("with backups from before a restore", w.save(), "")
	rehearsal := schedule(w, 4)
	w.must(os.WriteFile(filepath.Join(dir.Path, name(w, 5)), nil, 0o600))
	w.release()
	w.rollBack()
	last := schedule(w, 6)
	notes("with two later epochs", before, "resume deletions: /backups/"+last)
	notes("with a rehearsal's backup", before, merge+later)
	notes("with a rehearsal's backup", before, "Unless a rehearsal wrote it, merge it after the restore and before "+
		"you resume deletions: /backups/"+rehearsal)
}

func TestRestoreToEmptyNodesNeedsNoStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		for want, list := range map[string]func() error{
			"is denied":        func() error { return fs.ErrPermission },
			"does not respond": func() error { <-t.Context().Done(); return nil },
		} {
			if got := w.restoreBeside(listing{list: list}, w.saved); !strings.Contains(got, want) {
				t.Errorf("the notes are %q, want %q", got, want)
			}
		}
	})
}
