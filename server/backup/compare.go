package backup

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
)

// manifestTime limits how long one look reads manifests, so that a large bucket cannot delay a backup.
const manifestTime = 30 * time.Second

var errNotReadYet = errors.New("some backups have not been read yet, because the destination is slow")

// stored is a scheduled backup in the store.
type stored struct {
	archive.Name
	size     int64
	manifest *archive.Manifest // nil if it was not read
	err      error             // why it could not be read
	lost     bool              // it has changes that the cluster has lost, whether or not they were merged since
}

// readManifests returns the cluster's backups since its last restore, newest first. Files never change, so it reads
// again only the newest, and the archived ones that operators were asked to restore.
func (s *Schedule) readManifests(ctx context.Context, own archive.Name, files []store.File) (all []stored) {
	restore, _ := s.Keeper.FSM.View().Restored()
	known, began := s.manifests, time.Now()
	s.manifests = map[store.File]stored{}
	for _, f := range slices.Backward(files) {
		n, ok := archive.ParseName(f.Name)
		if !ok || n.Cluster != own.Cluster || n.Epoch < restore.Epoch {
			continue
		}
		b, seen := known[f]
		if !seen {
			b = stored{Name: n, size: f.Size, err: errNotReadYet}
		}
		wasDamaged := isDamaged(b.err)
		settled := b.manifest != nil || (b.isArchived() && !s.awaited[n])
		if n == s.newest.Name || (!settled && time.Since(began) < manifestTime) {
			b.manifest, b.err = ReadManifest(ctx, s.Store, n.String())
		}
		if isDamaged(b.err) && !wasDamaged {
			s.Logger.ErrorContext(ctx, "a backup is damaged", "file", f.Name, "error", b.err)
		}
		if !errors.Is(b.err, fs.ErrNotExist) {
			s.manifests[f] = b
			all = append(all, b)
		}
	}
	return all
}

// compare marks the backups that are ahead of the cluster, and protects them from retention until they are merged. It
// also protects those that it cannot judge. The error says why the comparison is incomplete.
func (s *Schedule) compare(ctx context.Context, all []stored, may bool) (incomplete error) {
	v := s.Keeper.FSM.View()
	beyond := func(b stored) bool {
		m := b.manifest
		return m != nil && (m.Epoch > v.Epoch() || m.Epoch == v.Epoch() && m.Index > v.Index())
	}
	// The manifests were read first, so a confirmed view has reached every backup of its own history.
	confirmed := may && slices.ContainsFunc(all, beyond) && s.Confirm(ctx) == nil
	v = s.Keeper.FSM.View()
	known, unsure := s.Keeper.mark(marks{})
	setBack, _ := v.Revision(fsm.KindRestore, fsm.SetBackID)
	pauses := slices.DeleteFunc(known.Pauses, func(p span) bool { return p.SetBack != setBack || p.Epoch != v.Epoch() })
	settled := isFailoverSettled(v)
	var add, sharedOnly marks
	var ahead []stored
	s.protected, s.undecided = map[archive.Name]bool{}, false
	for i, b := range all {
		m := b.manifest
		if b.isArchived() {
			continue
		}
		if m == nil {
			s.protected[b.Name] = !isDamaged(b.err)
			if b.Epoch >= v.Epoch() && !isDamaged(b.err) {
				incomplete = cmp.Or(incomplete, b.err)
			}
			continue
		}
		state := spanOf(m.Epoch, m.Index, m.LogTime)
		switch {
		case b.Name == s.saved && m.Epoch == v.Epoch() && !beyond(b):
			// This process made it from its present history. If a wrong mark could replace it, backups would never end.
			s.protected[b.Name] = unsure != nil
			continue
		case anyHas(known.Ahead, m):
		case beyond(b) && !confirmed:
			s.protected[b.Name], s.undecided = true, true
			continue
		case m.Epoch > v.Epoch(): // A node that was left behind must not take this mark along when it rejoins.
			sharedOnly.Ahead = append(sharedOnly.Ahead, state)
		case beyond(b), anyHas(pauses, m), settled && lostInFailover(v, m):
			add.Ahead = append(add.Ahead, state)
		default:
			s.protected[b.Name] = unsure != nil
			continue
		}
		all[i].lost = true
		if anyHas(known.Merged, m) {
			add.Merged = append(add.Merged, state)
		} else {
			s.protected[b.Name], ahead = true, append(ahead, b)
		}
	}
	if len(ahead) > len(s.ahead) {
		s.Logger.WarnContext(ctx, "a backup has changes that the cluster has lost; it is kept until you merge it",
			"file", store.Join(s.To, ahead[0].String()))
	}
	s.marks, unsure = s.Keeper.mark(add)
	s.marks = s.marks.with(sharedOnly)

	inDoubt := len(ahead) > 0 || s.undecided || incomplete != nil || unsure != nil
	if err := s.protectArchived(ctx, all, pauses, inDoubt); err != nil {
		incomplete = err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.ahead = ahead
	if unsure != nil { // Not wrapped, because it says nothing about the destination.
		return errors.New(s.Keeper.MarksFile + ": " + unsure.Error())
	}
	return incomplete
}

// isFailoverSettled reports whether a failover left nodes behind, and all were merged or given up. Until then a backup
// should not be merged, because only a rejoin repeats revocations.
func isFailoverSettled(v *fsm.View) (found bool) {
	for _, n := range membership.All(v) {
		for _, f := range n.FormerStates(v) {
			if f.Settled == 0 {
				return false
			}
			found = true
		}
	}
	return found && v.FailedOver()
}

// lostInFailover reports whether a backup has changes that neither the last failover nor a rejoin has kept.
func lostInFailover(v *fsm.View, m *archive.Manifest) bool {
	failover, _ := v.Get(fsm.KindNode, fsm.FailoverID) // It has the timestamp of the entry before it.
	rejoined := func(f membership.Former) bool { return f.Merged.Epoch == m.Epoch && f.Merged.Index >= m.Index }
	return m.Epoch < v.Epoch() && m.LogTime > failover.Stamp &&
		!slices.ContainsFunc(membership.MergedStates(v), rejoined)
}

// hasOldShares reports whether the key shares were replaced after the backup, whose manifest may be nil.
func hasOldShares(v *fsm.View, m *archive.Manifest) bool {
	if m == nil || m.Epoch != v.Epoch() || m.Index >= v.Index() {
		return false
	}
	c, err := archive.SealConfig(v)
	return err == nil && c.SetID != m.SetID
}

// needsExtra reports whether a period that has had its backup needs another.
func (s *Schedule) needsExtra(own archive.Name, leads bool) bool {
	v, m := s.Keeper.FSM.View(), s.last.manifest
	mergedSince := func(end span) bool { // No backup can satisfy an index that the state has not reached.
		return m != nil && m.Epoch == end.Epoch && m.Index < end.Index && end.Index <= v.Index()
	}
	return hasOldShares(v, m) || slices.ContainsFunc(s.marks.LastMerge, mergedSince) ||
		s.isGone() && !s.replaced.Equal(own.Made.Truncate(s.Every)) && (leads || s.last.Node == own.Node)
}

// isGone reports whether the last backup has left the store.
func (s *Schedule) isGone() bool { return s.last.Made.After(s.newest.Made) }

// HasKeys reports whether a state has keys, secrets or KMIP objects.
func HasKeys(v *fsm.View) (has bool) {
	for _, kind := range []fsm.Kind{fsm.KindKey, fsm.KindObject} { // Every secret has a key.
		v.Ascend(kind, "", func(fsm.ID, fsm.Record) bool { has = true; return false })
	}
	return has
}
