package backup_test

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/backup"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
	"github.com/lockstep-kms/lockstep/service/servicetest"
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
			"is empty":         func() error { return nil },
			"does not respond": func() error { <-t.Context().Done(); return nil },
		} {
			if got := w.restoreBeside(listing{list: list}, w.saved); !strings.Contains(got, want) {
				t.Errorf("the notes are %q, want %q", got, want)
			}
		}
	})
}

// backUpTo writes a scheduled backup, and returns its name a minute later.
func (w *world) backUpTo(dir store.Directory) string {
	name := archive.Name{Cluster: w.keeper.ClusterID(), Epoch: w.State().Epoch(), Node: "a",
		Made: time.UnixMilli(w.Now())}.String()
	f, err := os.Create(filepath.Join(dir.Path, name))
	w.must(err)
	defer f.Close()

	_, err = w.keeper.Write(f)
	w.must(err)
	w.Advance(time.Minute)
	return name
}

func TestLaterBackupsAfterARevert(t *testing.T) {
	w, dir := newWorld(t), store.Directory{Path: t.TempDir()}
	lost := worldOf(t, w.Fork(t))
	for range 10 {
		lost.node.CreateKey(lost.Root)
	}
	higher := lost.backUpTo(dir)
	same, state := lost.save(), lost.State()
	lost.node.CreateKey(lost.Root)
	successor := lost.save()
	w.Advance(time.Hour)
	w.node.CreateKey(w.Root)
	lower := w.backUpTo(dir)

	names := func(f *archive.File, want ...string) {
		t.Helper()
		got := w.restoreBeside(dir, f)
		missing := slices.ContainsFunc(want, func(name string) bool { return !strings.Contains(got, name) })
		if missing || strings.Count(got, "later backup") != len(want) {
			t.Errorf("the notes are %q, want %q", got, want)
		}
	}
	names(same, lower)
	names(successor, lower)
	names(w.save(), higher)
	names(w.saved, lower, higher)

	w.keeper.AfterMerge(t.Context(), state, true)
	w.backUpTo(dir)
	names(w.save())
}

// touch writes a record that no merge would recover.
func (w *world) touch(k *backup.Keeper, kind fsm.Kind) {
	write := fsm.Write{Kind: kind, ID: "*test", Revision: k.FSM.View().NextRevision(kind, "*test"), Body: []byte{0}}
	if !kind.Clear() {
		write.Term = 1
	}
	out, err := k.Propose(w.t.Context(),
		&fsm.Txn{ID: servicetest.NewTxnID(), Event: "test", Based: w.Now(), Writes: []fsm.Write{write}})
	if err != nil || out.Status != fsm.Applied {
		w.t.Fatalf("got %+v, %v, want the write to be applied", out, err)
	}
}

func TestReminderOfALaterBackup(t *testing.T) {
	w, dir := newWorld(t), store.Directory{Path: t.TempDir()}
	restore := func() *backup.Keeper {
		empty := *w
		empty.keeper = w.emptyCluster()
		_, _, err := empty.keeper.RestoreSnapshot(t.Context(), empty.stageForRestore(w.saved), nil)
		w.must(err)
		empty.keeper.ClusterID = w.keeper.ClusterID
		return empty.keeper
	}
	reminds := func(when string, k *backup.Keeper, want string) *backup.Schedule {
		t.Helper()
		s := &backup.Schedule{Keeper: k, Store: dir, Every: time.Nanosecond, Logger: k.Logger,
			MayBackUp: func() (bool, bool) { return false, false }}
		s.Look(t.Context())
		if got := s.State(); got.Ahead != want || got.Trouble != "" {
			t.Errorf("%s: got %+v, want %q to be ahead", when, got, want)
		}
		return s
	}

	w.backUpTo(dir)
	w.touch(w.keeper, fsm.KindNode)
	w.touch(w.keeper, fsm.KindAuditAnchor)
	w.backUpTo(dir)
	reminds("with the backups of an idle cluster", restore(), "")

	w.node.CreateKey(w.Root)
	later := w.backUpTo(dir)
	w.must(os.Truncate(filepath.Join(dir.Path, w.backUpTo(dir)), 99))
	k := restore()
	w.touch(k, fsm.KindAuditAnchor)
	reminds("with a later and a damaged backup", k, later)
	k.AfterMerge(t.Context(), w.State(), false)
	reminds("after a partial merge", k, later)
	k.AfterMerge(t.Context(), w.State(), true)
	reminds("after the merge", k, "")

	k = restore()
	w.Advance(29 * day)
	w.touch(k, fsm.KindNode)
	running := reminds("after 29 days", k, later)
	w.Advance(day)
	w.touch(k, fsm.KindNode)
	if got := running.State().Ahead; got != "" {
		t.Errorf("after 30 days: got %q, want no reminder", got)
	}

	running = reminds("after another restore", restore(), later)
	w.rollBack()
	reminds("after a rollback", w.keeper, "")

	w.must(os.Remove(filepath.Join(dir.Path, later)))
	running.Look(t.Context())
	if got := running.State().Ahead; got != "" {
		t.Errorf("without the file: got %q, want no reminder", got)
	}
}

func TestReadingADirectoryEndsWithItsContext(t *testing.T) {
	w, dir := newWorld(t), store.Directory{Path: t.TempDir()}
	name := w.backUpTo(dir)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	if _, err := backup.ReadMerges(ctx, dir, name); err == nil {
		t.Error("got the whole backup read, want the context's error")
	}
}
