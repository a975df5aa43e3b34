package backup

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
)

// gapGracePeriod is how long old backups are kept after an interruption of the scheduled backups has ended.
const gapGracePeriod = 24 * time.Hour

// denialGracePeriod is how long the deletion of an expired backup may be denied before operators are reminded of it.
const denialGracePeriod = 24 * time.Hour

type denial struct {
	first    time.Time
	repeated bool
}

// inventory lists this cluster's scheduled backups in a store. An epoch is the time from one restore or recovery of the
// cluster to the next.
type inventory struct {
	current   []archive.Name // from this epoch, oldest first
	future    []archive.Name // from this epoch, but dated in the future
	hidden    []archive.Name // from this epoch; deleted, but the bucket still has a version
	kept      []archive.Name // from other epochs, hidden or not; or ahead of the cluster
	hiddenErr error          // error that prevented listing the hidden backups
}

// takeInventory classifies the files of a store. The parameter own is the name that a backup made now would get.
func (s *Schedule) takeInventory(ctx context.Context, own archive.Name, files []store.File) *inventory {
	st := &inventory{}
	add := func(file string, hidden bool) {
		switch n, ok := archive.ParseName(file); {
		case !ok || n.Cluster != own.Cluster:
		case !n.SameHistory(own) || s.isAhead(n):
			st.kept = append(st.kept, n)
		case hidden:
			st.hidden = append(st.hidden, n)
		case n.IsFuture(own.Made):
			st.future = append(st.future, n)
		default:
			st.current = append(st.current, n)
		}
	}
	for _, f := range files {
		add(f.Name, false)
	}
	slices.SortFunc(st.current, archive.Name.Compare)
	var hidden []string
	if hidden, st.hiddenErr = s.Store.Hidden(ctx); st.hiddenErr != nil && ctx.Err() == nil {
		s.Logger.WarnContext(ctx, "cannot check whether the backup store keeps versions of removed backups",
			"error", st.hiddenErr)
	}
	for _, file := range hidden {
		add(file, true)
	}
	return st
}

func (s *Schedule) isAhead(n archive.Name) bool {
	return slices.ContainsFunc(s.ahead, func(b stored) bool { return b.Name == n })
}

// recordOldest records how far back the backups go, for 'destruction status'.
func (s *Schedule) recordOldest(own archive.Name, st *inventory) {
	oldest, kept := own.Made, time.Time{} // Another node may be about to make a backup, so start from now.
	for _, n := range st.current {
		oldest = earlier(oldest, n.Made)
	}
	for _, n := range st.hidden {
		if s.expired(own, n) {
			// The bucket has kept this backup past its expiry, so nobody can say when it will be removed.
			kept = earlier(kept, n.Made)
		} else {
			oldest = earlier(oldest, n.Made)
		}
	}
	for _, n := range st.kept {
		kept = earlier(kept, earlier(n.Made, own.Made))
	}
	// A backup that is dated in the future was made at an unknown time. Assume that it was made one period before the
	// oldest backup. It cannot be older, because removeExpired removes it together with the backups of its time.
	if s.misdated == nil {
		s.misdated = map[archive.Name]time.Time{}
	}
	for _, n := range st.future {
		if _, known := s.misdated[n]; !known {
			s.misdated[n] = oldest.Add(-s.Every)
		}
	}
	for n, since := range s.misdated {
		if slices.Contains(st.future, n) || slices.Contains(st.current, n) {
			oldest = earlier(oldest, since)
		} else {
			delete(s.misdated, n)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.listed, s.oldest, s.oldestBeforeRestore = st.hiddenErr == nil, oldest, kept
	s.versionsUnseen = errors.Is(st.hiddenErr, store.ErrVersionsUnseen)
	maps.DeleteFunc(s.denied, func(n archive.Name, _ denial) bool {
		return !slices.Contains(st.current, n) && !slices.Contains(st.hidden, n)
	})
}

// noteDeletion records whether the deletion of a backup lacked a permission. A lock is deliberate, and does not count.
func (s *Schedule) noteDeletion(n archive.Name, at time.Time, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !errors.Is(err, fs.ErrPermission) {
		delete(s.denied, n)
		return
	}

	if s.denied == nil {
		s.denied = map[archive.Name]denial{}
	}
	before, repeated := s.denied[n]
	s.denied[n] = denial{earlier(before.first, at), repeated}
}

// expired reports whether backup n is older than Retain. own.Made is the current time. Clock jumps and time during
// which the cluster was down do not count toward the age.
func (s *Schedule) expired(own, n archive.Name) bool {
	return s.Retain > 0 && own.Made.Sub(n.Made) > s.Retain &&
		s.Keeper.FSM.View().Clock().Elapsed(n.Made.UnixMilli(), n.Made.Add(s.Retain).UnixMilli())
}

// recentlyResumed reports whether scheduled backups resumed less than a day ago, after a gap in their dates. Such a gap
// may mean that the clocks have jumped ahead, which makes every good backup look expired. recentlyResumed looks only at
// the store, because at early levels the cluster does not record clock jumps itself.
func (s *Schedule) recentlyResumed(ctx context.Context, own archive.Name, dated []archive.Name) bool {
	within := func(made time.Time) bool { return own.Made.Sub(made) <= gapGracePeriod+2*s.Every }
	for _, n := range slices.Backward(dated) {
		if own.Made.Sub(n.Made) < gapGracePeriod {
			continue
		}
		if within(n.Made) {
			return false
		}
		if m, err := ReadManifest(ctx, s.Store, n.String()); !isDamaged(err) {
			return err != nil || !within(time.UnixMilli(m.Made))
		}
	}
	return false
}

// ReadManifest returns the manifest of a backup, without verifying the rest of the file.
func ReadManifest(ctx context.Context, p store.Store, name string) (*archive.Manifest, error) {
	if err := ctx.Err(); err != nil { // A directory ignores ctx.
		return nil, err
	}
	c, err := p.Open(ctx, name)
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
	old := slices.DeleteFunc(slices.Clone(st.current), fresh)
	all := slices.Concat(old, slices.DeleteFunc(slices.Clone(st.hidden), fresh))
	if len(all) > 0 && s.recentlyResumed(ctx, made, st.current) {
		s.Logger.WarnContext(ctx, "old backups are kept for another day, because backups were missed or the clocks "+
			"jumped")
		all, old = nil, nil
	}
	// A future-dated backup expires together with the first backup whose state is at least as recent.
	if len(old) > 0 && len(st.future) > 0 {
		if last, err := ReadManifest(ctx, s.Store, old[len(old)-1].String()); err == nil {
			for _, n := range st.future {
				if m, err := ReadManifest(ctx, s.Store, n.String()); err == nil && m.Index <= last.Index {
					all = append(all, n)
				}
			}
		}
	}
	for _, n := range slices.DeleteFunc(all, func(n archive.Name) bool { return s.protected[n] }) {
		err := s.Store.Purge(ctx, n.String())
		s.noteDeletion(n, made.Made, err)
		switch {
		case err == nil:
			s.OnEvent(EventRemoved, n.String())
			s.Logger.InfoContext(ctx, "an old backup was removed", "file", n.String())
		case !errors.Is(err, fs.ErrNotExist): // ErrNotExist means that another node removed the backup first.
			s.Logger.WarnContext(ctx, "an old backup could not be removed", "file", n.String(), "error", err)
		}
	}
	// List the store again, because the results of the deletions do not prove that the files are gone.
	if files, err := s.Store.List(ctx); err == nil {
		s.recordOldest(made, s.takeInventory(ctx, made, files))
	}
}
