package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/server/backup"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
)

var errNoScheduledBackup = errors.New("has no scheduled backup")

const revertWarning = "Warning: skipped a backup that has newer keys if the nodes were reverted to a\n" +
	"disk snapshot. In that case, restore this file, and merge the selected one:\n  "

// maxBackupsCompared limits the search of backupSeries.newest. The search starts at the result of lastByDate, and opens
// at most this many backups in each direction.
const maxBackupsCompared = 16

// backupSeries lists the scheduled backups of one cluster in one epoch, latest date first. Every restore or recovery
// starts a new epoch.
type backupSeries []archive.Name

// lastByDate returns the backup with the latest date that is not in the future. If all dates are in the future, it
// returns the backup with the earliest date.
func (h backupSeries) lastByDate(now time.Time) archive.Name {
	if i := slices.IndexFunc(h, func(n archive.Name) bool { return !n.IsFuture(now) }); i >= 0 {
		return h[i]
	}
	return h[len(h)-1]
}

// supersedes reports whether h replaced the given series, which belongs to the same cluster. That is the case if h has
// a later epoch, and the given series had ended by the time h began. If the two series overlap, two copies of the
// cluster ran at the same time, as when a restore is rehearsed alongside production.
func (h backupSeries) supersedes(other backupSeries, now time.Time) bool {
	first := h[len(h)-1]
	began := first.Made
	if at := first.EpochStart(); !at.IsZero() && at.Before(began) {
		began = at
	}
	return first.Epoch > other[0].Epoch && !first.IsFuture(now) && !other.lastByDate(now).Made.After(began)
}

// newest returns the backup with the latest state. It compares the Raft indexes in the backups' manifests, because
// the dates come from clocks that may have been wrong. If the backup with the latest date cannot be read, newest
// returns it anyway, so that the caller reports the damage.
//
// Reverted disks set the index back, so a backup that the latest one has merged is never newer.
func (h backupSeries) newest(ctx context.Context, p store.Store, now time.Time) archive.Name {
	newest := h.lastByDate(now)
	best, err := backup.ReadManifest(ctx, p, newest.String())
	if err != nil {
		return newest
	}
	at, changed := slices.Index(h, newest), best.LogTime
	merged := sync.OnceValue(func() backup.Merges {
		all, _ := backup.ReadMerges(ctx, p, h[at].String()) // Without this proof, the user gets revertWarning.
		return all
	})
	for _, n := range slices.Concat(h[at+1:min(len(h), at+maxBackupsCompared)], h[:min(at, maxBackupsCompared)]) {
		m, err := backup.ReadManifest(ctx, p, n.String())
		if err == nil && m.Epoch == best.Epoch && m.Index > best.Index && (m.LogTime > changed || !merged().Has(m)) {
			newest, best = n, m
		}
	}
	return newest
}

// hasLaterChange reports whether the last change in backup a is dated after that in b.
func hasLaterChange(ctx context.Context, p store.Store, a, b archive.Name) bool {
	first, errA := backup.ReadManifest(ctx, p, a.String())
	second, errB := backup.ReadManifest(ctx, p, b.String())
	return errA == nil && errB == nil && first.LogTime > second.LogTime
}

// groupBackups picks the scheduled backups out of a file listing, and groups them by cluster and epoch. Within a
// cluster, the highest epoch comes first.
func groupBackups(files []store.File) (all []backupSeries) {
	var names []archive.Name
	for _, f := range files {
		if n, ok := archive.ParseName(f.Name); ok {
			names = append(names, n)
		}
	}
	slices.SortFunc(names, func(a, b archive.Name) int { return b.Compare(a) })
	for _, n := range names {
		if len(all) == 0 || !all[len(all)-1][0].SameHistory(n) {
			all = append(all, nil)
		}
		all[len(all)-1] = append(all[len(all)-1], n)
	}
	return all
}

// newestBackupIn returns the newest scheduled backup in a store, with notes about the backups that it skipped. It
// returns an error if the choice is ambiguous: the store has backups of several clusters, or of two copies of one
// cluster that ran at the same time.
func newestBackupIn(ctx context.Context, p store.Store, at string, files []store.File, now time.Time) (
	n archive.Name, notes []string, err error) {
	all := groupBackups(files)
	if len(all) == 0 {
		return n, nil, fmt.Errorf("%s %w: %s", at, errNoScheduledBackup, suggestBackupSources(at, files))
	}
	var rivals []string
	var latest backupSeries // the backups of the highest epoch of h's cluster
	for _, h := range all {
		if latest == nil || latest[0].Cluster != h[0].Cluster {
			latest = h
		}
		if !latest.supersedes(h, now) {
			n = h.newest(ctx, p, now)
			rivals = append(rivals, store.Join(at, n.String()))
		}
	}
	if len(rivals) > 1 {
		whose := "several copies of one cluster that ran at the same time (for example, after a test restore)"
		if all[0][0].Cluster != all[len(all)-1][0].Cluster {
			whose = "several clusters"
		}
		return n, nil, fmt.Errorf("%s has backups of %s: specify the backup to use. The newest scheduled "+
			"backup of each: %s", at, whose, strings.Join(rivals, ", ")+mentionOtherFiles(files))
	}
	if last := latest.lastByDate(now); last != n && hasLaterChange(ctx, p, last, n) {
		notes = append(notes, revertWarning+store.Join(at, last.String()))
	} else if latest[0] != n {
		notes = append(notes, "Skipped because it has a later date but no newer data:\n  "+latest[0].String())
	}
	if len(all) > 1 {
		before := all[1].lastByDate(now)
		notes = append(notes, "Skipped because it is from before a restore or recovery:\n  "+before.String())
	}
	return n, notes, nil
}
