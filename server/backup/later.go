package backup

import (
	"context"
	"encoding/hex"
	"errors"
	"io/fs"
	"time"

	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
)

const (
	laterSearchTime  = 3 * time.Second // a restore must work while the backup destination does not
	maxLaterCompared = 5               // the last backup by name may be damaged or misdated
)

// noteLater tells an operator who restores a backup to empty nodes about later ones in the store. Those nodes have no
// state that would show what the restore omits.
func (s *Schedule) noteLater(ctx context.Context, restored *archive.Manifest) []string {
	if s == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, laterSearchTime)
	defer cancel()
	done := make(chan []string, 1)
	go func() { done <- s.findLater(ctx, restored) }() // A directory ignores ctx, and a network file system can hang.
	select {
	case notes := <-done:
		return notes
	case <-ctx.Done():
		return s.noteUnchecked(ctx, ctx.Err())
	}
}

func (s *Schedule) noteUnchecked(ctx context.Context, err error) []string {
	s.Logger.WarnContext(ctx, "the stored backups cannot be checked", "error", err)
	return []string{"Could not check backup.to for a later backup: " + publicFailureReason(err) + "."}
}

// findLater returns a note for each kind of later backup that the store has.
func (s *Schedule) findLater(ctx context.Context, restored *archive.Manifest) (notes []string) {
	files, err := s.Store.List(ctx)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return s.noteUnchecked(ctx, err)
	}
	cluster := hex.EncodeToString(restored.ClusterID[:])
	var sameEpoch []archive.Name
	var later, unreadable, nextEpoch archive.Name
	for _, f := range files {
		switch n, ok := archive.ParseName(f.Name); {
		case !ok || n.Cluster != cluster:
		case n.Epoch == restored.Epoch:
			sameEpoch = append(sameEpoch, n)
		case n.Epoch > restored.Epoch && n.Compare(nextEpoch) > 0:
			nextEpoch = n
		}
	}
	index := restored.Index
	for _, n := range sameEpoch[max(0, len(sameEpoch)-maxLaterCompared):] {
		if m, err := ReadManifest(ctx, s.Store, n.String()); err != nil && n.Made.After(restored.Time()) {
			unreadable = n
		} else if err == nil && m.Index > index {
			later, index = n, m.Index
		}
	}
	note := func(n archive.Name, text string) {
		if n.Cluster != "" {
			notes = append(notes, "Node "+s.Keeper.Name+" found a later backup"+text+": "+store.Join(s.To, n.String()))
		}
	}
	note(later, ", which may contain more keys or cancelled deletions. To keep those, merge it after the restore and "+
		"before you resume deletions")
	note(nextEpoch, " from after another restore or a recovery. Unless a rehearsal wrote it, merge it after the "+
		"restore and before you resume deletions")
	note(unreadable, ", but cannot read it")
	return notes
}
