package backup

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/internal/hung"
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
		return []string{"Could not check for a later backup, because the node has no backup.to."}
	}
	ctx, cancel := context.WithTimeout(ctx, laterSearchTime)
	defer cancel()

	// A directory ignores ctx, and a network file system can hang.
	notes, err := hung.Call(ctx, nil, func() ([]string, error) { return s.findLater(ctx, restored), nil })
	if err != nil {
		return s.noteUnchecked(ctx, err)
	}
	return notes
}

func (s *Schedule) noteUnchecked(ctx context.Context, err error) []string {
	s.Logger.WarnContext(ctx, "the stored backups cannot be checked", "error", err)
	return []string{"Could not check backup.to for a later backup: " + publicFailureReason(err) + "."}
}

// findLater returns notes on the later backups of each epoch.
func (s *Schedule) findLater(ctx context.Context, restored *archive.Manifest) (notes []string) {
	files, err := s.Store.List(ctx)
	if err != nil {
		return s.noteUnchecked(ctx, err)
	}
	if len(files) == 0 { // It may be a bare mount point.
		return []string{"Could not check for a later backup, because backup.to is empty."}
	}

	cluster := hex.EncodeToString(restored.ClusterID[:])
	byEpoch := map[uint64][]archive.Name{}
	for _, f := range files {
		if n, ok := archive.ParseName(f.Name); ok && n.Cluster == cluster && n.Epoch >= restored.Epoch {
			byEpoch[n.Epoch] = append(byEpoch[n.Epoch], n)
		}
	}
	note := func(name, text string) {
		if name != "" {
			notes = append(notes, "Node "+s.Keeper.Name+" found a later backup"+text+": "+store.Join(s.To, name))
		}
	}
	for _, epoch := range slices.Sorted(maps.Keys(byEpoch)) {
		advice := " from after another restore or a recovery. Unless a rehearsal wrote it"
		if epoch == restored.Epoch {
			advice = ", which may contain more keys or cancelled deletions. To keep those"
		}
		later, unreadable := s.latestOf(ctx, byEpoch[epoch], restored)
		for _, name := range later {
			note(name, advice+", merge it after the restore and before you resume deletions")
		}
		note(unreadable, ", but cannot read it (the node's log has the cause)")
	}
	return notes
}

// latestOf returns the backups of one epoch with the latest states, and the last unreadable one, provided that they are
// later than the restored one. Reverted disks set the index back, so the last change and the highest index can be in
// two backups.
func (s *Schedule) latestOf(ctx context.Context, names []archive.Name, restored *archive.Manifest) (
	later []string, unreadable string) {
	var all []stored
	for _, n := range names[max(0, len(names)-maxLaterCompared):] {
		switch m, err := ReadManifest(ctx, s.Store, n.String()); {
		case err == nil:
			all = append(all, stored{Name: n, manifest: m})
		case errors.Is(err, fs.ErrNotExist):
		case n.Epoch > restored.Epoch || n.Made.After(restored.Time()):
			s.Logger.WarnContext(ctx, "a backup cannot be read", "file", n.String(), "error", err)
			unreadable = n.String()
		}
	}
	if len(all) == 0 {
		return nil, unreadable
	}

	highest := slices.MaxFunc(all, func(a, b stored) int { return cmp.Compare(a.manifest.Index, b.manifest.Index) })
	last := slices.MaxFunc(all, func(a, b stored) int {
		x, y := a.manifest, b.manifest
		return cmp.Or(cmp.Compare(x.LogTime, y.LogTime), cmp.Compare(x.Index, y.Index))
	})

	covered := restored.Index
	if last.Epoch > restored.Epoch || last.manifest.LogTime > restored.LogTime {
		later = append(later, last.String())
		covered = last.manifest.Index
	}
	h := highest.manifest
	contained := h.Epoch == restored.Epoch && h.Index <= restored.Index && h.LogTime <= restored.LogTime
	if h.Index > covered && !contained {
		ctx, cancel := context.WithTimeout(ctx, laterSearchTime/3) // A large backup must not cost the other notes.
		defer cancel()
		merged, _ := ReadMerges(ctx, s.Store, last.String()) // In doubt, the backup is named.
		if !merged.Has(highest.manifest) {
			later = append(later, highest.String())
		}
	}
	return later, unreadable
}
