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

// probation is how long backups must have gone on after a gap in their dates before old ones are removed again.
const probation = 24 * time.Hour

// stock is what a place has of this cluster's scheduled backups.
type stock struct {
	dated   []archive.Name // of this epoch, the earliest first
	future  []archive.Name // of this epoch, but dated in the future
	hidden  []archive.Name // of this epoch, and behind a delete marker
	earlier []archive.Name // of other epochs, hidden or not
	unseen  error          // why hidden ones may be missing here
}

// takeStock sorts the files of a place. The caller has the name that a backup made now would get.
func (s *Schedule) takeStock(ctx context.Context, own archive.Name, files []store.File) *stock {
	st := &stock{}
	add := func(file string, hidden bool) {
		switch n, ok := archive.ParseName(file); {
		case !ok || n.Cluster != own.Cluster:
		case !n.Same(own):
			st.earlier = append(st.earlier, n)
		case hidden:
			st.hidden = append(st.hidden, n)
		case n.Future(own.Made):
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
	if hidden, st.unseen = s.Place.Hidden(ctx); st.unseen != nil && ctx.Err() == nil {
		s.Logger.WarnContext(ctx, "it is unknown whether removed backups are gone", "error", st.unseen)
	}
	for _, file := range hidden {
		add(file, true)
	}
	return st
}

// noteReach remembers how far back the backups go, for 'destruction status'.
func (s *Schedule) noteReach(own archive.Name, st *stock) {
	oldest, kept := own.Made, time.Time{} // Another node may make one right after this.
	for _, n := range st.dated {
		oldest = earlier(oldest, n.Made)
	}
	for _, n := range st.hidden {
		if s.expired(own, n) { // No date can be promised for a version that should be gone already.
			kept = earlier(kept, n.Made)
		} else {
			oldest = earlier(oldest, n.Made)
		}
	}
	for _, n := range st.earlier {
		kept = earlier(kept, earlier(n.Made, own.Made))
	}
	// The true date of a backup from the future is unknown, but retain leaves none from before the last that expired.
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
	s.looked, s.oldest, s.kept = st.unseen == nil, oldest, kept
	s.unseen = errors.Is(st.unseen, store.ErrVersionsUnseen)
}

// expired reports whether n is older than Retain, by its date and by the time that the cluster has seen pass.
func (s *Schedule) expired(own, n archive.Name) bool {
	return s.Retain > 0 && own.Made.Sub(n.Made) > s.Retain &&
		s.Keeper.FSM.View().Clock().Elapsed(n.Made.UnixMilli(), n.Made.Add(s.Retain).UnixMilli())
}

// afterGap reports whether backups were missing for a while within the last day. The cluster may have been off, but
// its clocks may as well have jumped, and then every good backup looks expired. This needs nothing but the place, so
// it also holds at a level at which the cluster keeps no record of its time.
func (s *Schedule) afterGap(ctx context.Context, own archive.Name, dated []archive.Name) bool {
	within := func(made time.Time) bool { return own.Made.Sub(made) <= probation+2*s.Every }
	for _, n := range slices.Backward(dated) {
		if own.Made.Sub(n.Made) < probation {
			continue
		}
		if within(n.Made) {
			return false
		}
		if m, err := ReadManifest(ctx, s.Place, n); !damaged(err) {
			return err != nil || !within(time.UnixMilli(m.Made))
		}
	}
	return false
}

// ReadManifest returns the manifest of a scheduled backup, without verifying the rest of the file.
func ReadManifest(ctx context.Context, p store.Place, n archive.Name) (*archive.Manifest, error) {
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

// retain removes old backups, after a newer one was verified.
func (s *Schedule) retain(ctx context.Context, made archive.Name, st *stock) {
	fresh := func(n archive.Name) bool { return !s.expired(made, n) }
	old := slices.DeleteFunc(slices.Clone(st.dated), fresh)
	all := slices.Concat(old, slices.DeleteFunc(slices.Clone(st.hidden), fresh))
	if len(all) > 0 && s.afterGap(ctx, made, st.dated) {
		s.Logger.WarnContext(ctx, "old backups stay for a day, because backups were missed or the clocks jumped")
		all, old = nil, nil
	}
	// A backup that is dated in the future expires with the first one whose state is at least as late.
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
		case !errors.Is(err, fs.ErrNotExist): // Otherwise another node was first.
			s.Logger.WarnContext(ctx, "an old backup could not be removed", "file", n.String(), "error", err)
		}
	}
	// The place says what is gone, not the answers to the deletions.
	if files, err := s.Place.List(ctx); err == nil {
		s.noteReach(made, s.takeStock(ctx, made, files))
	}
}
