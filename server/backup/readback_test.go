package backup

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
)

// swappingStore stores another intact backup in place of the one that it is given.
type swappingStore struct {
	store.Directory
	other *Keeper
}

func (s swappingStore) Put(ctx context.Context, name string, write func(io.Writer) error,
	check func(io.ReaderAt, int64) error) error {
	return s.Directory.Put(ctx, name, func(w io.Writer) error {
		_, err := s.other.Write(w)
		return errors.Join(err, write(io.Discard))
	}, check)
}

func TestBackupMustReadBackAsTheSameBackup(t *testing.T) {
	dir := t.TempDir()
	n := newNode(t, "a", swappingStore{store.Directory{Path: dir}, keeper(t, "b")}, true)
	err := n.save(t.Context(), archive.Name{Node: "a"})
	if !errors.Is(err, archive.ErrFile) || !strings.Contains(err.Error(), "differs from the backup") {
		t.Errorf("got %v", err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("the store has %v, %v", left, err)
	}
}
