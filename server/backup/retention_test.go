package backup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup/store"
)

// Clocks that jump ahead make every good backup look expired, and leave behind a backup that looks like the newest.
func TestClocksAheadAndBack(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, "a", store.Directory{Path: dir}, true)
		day := func(d time.Duration) { n.backUpIfDue(t.Context(), time.Now().Add(d*24*time.Hour)) }
		day(0)
		day(1)
		day(20)
		same(t, made(t, dir), "01 00:00 a", "02 00:00 a", "21 00:00 a")
		day(2)
		same(t, made(t, dir), "01 00:00 a", "02 00:00 a", "03 00:00 a", "21 00:00 a")
		day(3)
		day(4)
		// All of these backups have the same state.
		same(t, made(t, dir), "02 00:00 a", "03 00:00 a", "04 00:00 a", "05 00:00 a")
	})
}

// lockingStore is a versioned store that temporarily cannot remove versions.
type lockingStore struct {
	store.Directory
	locked bool
	hidden []string
}

func (l *lockingStore) Hidden(context.Context) ([]string, error) { return l.hidden, nil }

func (l *lockingStore) Purge(ctx context.Context, name string) error {
	l.hidden = slices.DeleteFunc(l.hidden, func(other string) bool { return other == name })
	err := l.Remove(ctx, name)
	if l.locked {
		l.hidden = append(l.hidden, name)
		return errors.Join(store.ErrVersionRemains, err)
	}
	return nil
}

func TestVersionsThatStayAreCounted(t *testing.T) {
	at := &lockingStore{Directory: store.Directory{Path: t.TempDir()}, locked: true}
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, "a", at, true)
		kept := func(days int) int64 {
			for range days {
				n.backUpIfDue(t.Context(), time.Now())
				pass(24 * time.Hour)
			}
			var c ceremony.Copies
			n.reportOldest(&c)
			return c.Kept
		}
		if first, got := time.Now().UnixMilli(), kept(6); got != first || len(n.told) != 6 {
			t.Errorf("kept since %d, want %d; told %q", got, first, n.told)
		}
		at.locked = false
		if got := kept(1); got != 0 || len(at.hidden) != 0 {
			t.Errorf("after the lock has ended: kept since %d, %q", got, at.hidden)
		}
	})
}

func TestNodeWithoutAClusterCountsBackups(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"manual.backup", "notes.txt"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	n := newNode(t, "a", store.Directory{Path: dir}, true)
	n.Keeper.ClusterID = func() string { return "" }
	if n.backUpIfDue(t.Context(), time.Now()); n.State().Found != 1 {
		t.Errorf("%+v", n.State())
	}
}
