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
)

// omittedReminderTime is how long after a restore to empty nodes a later backup is reported.
const omittedReminderTime = 30 * 24 * time.Hour

// omissions caches the search for backups with changes that a restore to empty nodes has omitted.
type omissions struct {
	epoch     uint64 // of the restore
	lastWrite int64  // log time of the restored state's last encrypted record
	checked   map[store.File]stored
}

// remindsOfOmitted reports whether the state was recently restored to empty nodes. A rollback begins no log, and its
// operator has agreed to the losses.
func remindsOfOmitted(v *fsm.View) bool {
	restore, _ := v.Restored()
	return restore.Parts > 0 && restore.Epoch == v.Began() &&
		v.LogTime()-v.RestoredAt() < omittedReminderTime.Milliseconds()
}

// findOmitted records the backups from before the restore that are later than the restored one. The error says why it
// may have missed some.
func (s *Schedule) findOmitted(ctx context.Context, cluster string, files []store.File) (incomplete error) {
	v, o := s.Keeper.FSM.View(), &s.omissions
	if !remindsOfOmitted(v) {
		return nil
	}
	if o.epoch != v.Epoch() {
		earlier := v.Lineage(fsm.New(fsm.Options{}).View()) // That leaves out the current epoch.
		*o = omissions{epoch: v.Epoch(), lastWrite: earlier.Parted(earlier), checked: map[store.File]stored{}}
	}

	var omitted []stored
	began := time.Now()
	for _, f := range slices.Backward(files) {
		n, ok := archive.ParseName(f.Name)
		if !ok || n.Cluster != cluster || n.Epoch >= o.epoch || n.Made.UnixMilli() < o.lastWrite-dateSlack {
			continue
		}

		b, seen := o.checked[f]
		if !seen {
			b = stored{Name: n, err: errNotReadYet}
			if time.Since(began) < manifestTime {
				b.manifest, b.lost, b.err = changedAfter(ctx, s.Store, f.Name, o.lastWrite)
			}
		}

		switch {
		case b.err == nil, isDamaged(b.err):
			o.checked[f] = b
		case !b.isArchived() && !errors.Is(b.err, fs.ErrNotExist):
			incomplete = b.err
		}
		if b.lost {
			omitted = append(omitted, b)
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.omitted = omitted
	return incomplete
}

// changedAfter reports whether a backup has data that was written after a log time. Its manifest cannot tell, because
// an idle cluster also writes its clock and audit anchors.
func changedAfter(ctx context.Context, p store.Store, name string, logTime int64) (*archive.Manifest, bool, error) {
	c, err := p.Open(ctx, name)
	if err != nil {
		return nil, false, err
	}
	defer c.Close()

	from, changed := &errRecordingReader{ReaderAt: c}, false
	f, err := archive.Open(from, c.Size())
	if err == nil {
		err = f.Manifest.Scan(f.Snapshot(), func(ref fsm.Ref, r fsm.Record) error {
			changed = changed || (r.Stamp > logTime && !ref.Kind.Clear() && ref.Kind != fsm.KindAuditAnchor)
			return nil
		})
	}
	if err != nil {
		return nil, false, cmp.Or(from.err, err) // A failed read does not show that the backup is damaged.
	}

	m := f.Manifest // A copy, so that the cache does not keep the buffers of the file.
	return &m, changed, nil
}
