package backup

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
)

// gapGracePeriod is how long backups must have run again after a gap before old backups are removed.
const gapGracePeriod = 24 * time.Hour

// inventory lists this cluster's scheduled backups in a store.
type inventory struct {
	dated       []archive.Name // from this epoch, oldest first
	future      []archive.Name // from this epoch, but dated in the future
	hidden      []archive.Name // from this epoch, and behind a delete marker
	otherEpochs []archive.Name // from other epochs, hidden or not
	hiddenErr   error          // error that prevented listing the hidden backups
}

// takeInventory classifies the files of a store. own is the name that a backup made now would get.
func (s *Schedule) takeInventory(ctx context.Context, own archive.Name, files []store.File) *inventory {
	st := &inventory{}
	add := func(file string, hidden bool) {
		switch n, ok := archive.ParseName(file); {
		case !ok || n.Cluster != own.Cluster:
		case !n.SameHistory(own):
			st.otherEpochs = append(st.otherEpochs, n)
		case hidden:
			st.hidden = append(st.hidden, n)
		case n.IsFuture(own.Made):
			st.future = append(st.future, n)
		default:
			st.dated = append(st.dated, n)
		}
	}
	for _, f := range files {
		add(f.Name, false)
	}
	slices.SortFunc(st.dated, archive.Name.Compare)
	var hidden []string
	if hidden, st.hiddenErr = s.Place.Hidden(ctx); st.hiddenErr != nil && ctx.Err() == nil {
		s.Logger.WarnContext(ctx, "cannot check whether the backup store keeps versions of removed backups",
			"error", st.hiddenErr)
	}
	for _, file := range hidden {
		add(file, true)
	}
	return st
}

// recordOldest records how far back the backups go, for 'destruction status'.
func (s *Schedule) recordOldest(own archive.Name, st *inventory) {
	oldest, kept := own.Made, time.Time{} // Start from now, because another node may make a backup right after this.
	for _, n := range st.dated {
		oldest = earlier(oldest, n.Made)
	}
	for _, n := range st.hidden {
		if s.expired(own, n) { // This version should already be gone, so no removal date can be promised.
			kept = earlier(kept, n.Made)
		} else {
			oldest = earlier(oldest, n.Made)
		}
	}
	for _, n := range st.otherEpochs {
		kept = earlier(kept, earlier(n.Made, own.Made))
	}
	// The true date of a future-dated backup is unknown. It is bounded, because removeExpired leaves no such backup
	// that is older than the last expired backup.
	if s.misdated == nil {
		s.misdated = map[archive.Name]time.Time{}
	}
	for _, n := range st.future {
		if _, known := s.misdated[n]; !known {
			s.misdated[n] = oldest.Add(-s.Every)
		}
	}
	for n, since := range s.misdated {
		if slices.Contains(st.future, n) || slices.Contains(st.dated, n) {
			oldest = earlier(oldest, since)
		} else {
			delete(s.misdated, n)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.listed, s.oldest, s.oldestKept = st.hiddenErr == nil, oldest, kept
	s.versionsUnseen = errors.Is(st.hiddenErr, store.ErrVersionsUnseen)
}

// expired reports whether n is older than Retain, both by its date and by the time that the cluster has observed.
func (s *Schedule) expired(own, n archive.Name) bool {
	return s.Retain > 0 && own.Made.Sub(n.Made) > s.Retain &&
		s.Keeper.FSM.View().Clock().Elapsed(n.Made.UnixMilli(), n.Made.Add(s.Retain).UnixMilli())
}

// afterGap reports whether there was a gap in the backups within the last day. The cluster may have been down, but its
// clocks may also have jumped, which makes every good backup look expired. The check uses only the store, so it also
// works at levels at which the cluster keeps no record of its time.
func (s *Schedule) afterGap(ctx context.Context, own archive.Name, dated []archive.Name) bool {
	within := func(made time.Time) bool { return own.Made.Sub(made) <= gapGracePeriod+2*s.Every }
	for _, n := range slices.Backward(dated) {
		if own.Made.Sub(n.Made) < gapGracePeriod {
			continue
		}
		if within(n.Made) {
			return false
		}
		if m, err := ReadManifest(ctx, s.Place, n); !isDamaged(err) {
			return err != nil || !within(time.UnixMilli(m.Made))
		}
	}
	return false
}

// ReadManifest returns the manifest of a scheduled backup, without verifying the rest of the file.
func ReadManifest(ctx context.Context, p store.Store, n archive.Name) (*archive.Manifest, error) {
	c, err := p.Open(ctx, n.String())
	if err != nil {
		return nil, err
	}
	defer c.Close()
	f, err := archive.Open(c, c.Size())
	if err != nil {
		return nil, err
	}
	return &f.Manifest, nil
}

// removeExpired removes expired backups. It is called after a newer backup has been verified.
func (s *Schedule) removeExpired(ctx context.Context, made archive.Name, st *inventory) {
	fresh := func(n archive.Name) bool { return !s.expired(made, n) }
	old := slices.DeleteFunc(slices.Clone(st.dated), fresh)
	all := slices.Concat(old, slices.DeleteFunc(slices.Clone(st.hidden), fresh))
	if len(all) > 0 && s.afterGap(ctx, made, st.dated) {
		s.Logger.WarnContext(ctx, "old backups are kept for another day, because backups were missed or the clocks "+
			"jumped")
		all, old = nil, nil
	}
	// A future-dated backup expires together with the first backup whose state is at least as recent.
	if len(old) > 0 && len(st.future) > 0 {
		if last, err := ReadManifest(ctx, s.Place, old[len(old)-1]); err == nil {
			for _, n := range st.future {
				if m, err := ReadManifest(ctx, s.Place, n); err == nil && m.Index <= last.Index {
					all = append(all, n)
				}
			}
		}
	}
	for _, n := range all {
		switch err := s.Place.Purge(ctx, n.String()); {
		case err == nil:
			s.Tell(EventRemoved, n.String())
			s.Logger.InfoContext(ctx, "an old backup was removed", "file", n.String())
		case !errors.Is(err, fs.ErrNotExist): // ErrNotExist means that another node removed the backup first.
			s.Logger.WarnContext(ctx, "an old backup could not be removed", "file", n.String(), "error", err)
		}
	}
	// List the store again, because the results of the deletions do not prove that the files are gone.
	if files, err := s.Place.List(ctx); err == nil {
		s.recordOldest(made, s.takeInventory(ctx, made, files))
	}
}
