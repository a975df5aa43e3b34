package backup

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
)

// laterSearchTime bounds noteLater, because a restore must work while the backup destination does not.
const laterSearchTime = 3 * time.Second

// noteLater tells an operator who restores a backup to empty nodes that the store has a later one. Those nodes have no
// state that would show what the restore omits.
func (s *Schedule) noteLater(ctx context.Context, restored *archive.Manifest) (notes []string) {
	if s == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, laterSearchTime)
	defer cancel()
	var name string
	done := make(chan error, 1)
	go func() { // A directory ignores ctx, and a network file system can hang.
		var err error
		name, err = findLater(ctx, s.Store, restored)
		done <- err
	}()
	var err error
	select {
	case err = <-done:
	case <-ctx.Done():
		err = ctx.Err()
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		s.Logger.WarnContext(ctx, "the stored backups cannot be checked", "error", err)
		return []string{"Could not check backup.to for a later backup: " + publicFailureReason(err) + "."}
	case name == "":
		return nil
	}
	return []string{fmt.Sprintf("Node %s found a later backup, which may have more keys or cancel a deletion. Unless "+
		"you chose an earlier one on purpose, merge this file before you resume deletions: %s",
		s.Keeper.Name, store.Join(s.To, name))}
}

// findLater returns the last scheduled backup of the restored backup's cluster if its state is later, and otherwise "".
func findLater(ctx context.Context, p store.Store, restored *archive.Manifest) (string, error) {
	files, err := p.List(ctx)
	if err != nil {
		return "", err
	}
	cluster := hex.EncodeToString(restored.ClusterID[:])
	var last archive.Name
	for _, f := range files {
		if n, ok := archive.ParseName(f.Name); ok && n.Cluster == cluster && n.Compare(last) > 0 {
			last = n
		}
	}
	if last.Cluster == "" || last.Epoch < restored.Epoch {
		return "", nil
	}
	m, err := ReadManifest(ctx, p, last.String())
	if err != nil || m.Epoch == restored.Epoch && m.Index <= restored.Index {
		return "", err
	}
	return last.String(), nil
}
