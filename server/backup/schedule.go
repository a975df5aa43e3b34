package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/internal/tick"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
)

const (
	checkInterval  = 5 * time.Second  // interval between in-memory checks of whether a backup is due
	relistInterval = 10 * time.Minute // interval between store listings while this node may not make backups
	maxLeaderWait  = 10 * time.Minute // a follower gives the leader up to twice this long to make a backup
	minRetryDelay  = time.Minute
	maxRetryDelay  = time.Hour
)

// Schedule makes automatic backups, one for each period of length Every, aligned in UTC. Nodes coordinate only through
// the backup store: if the store already has a backup of the current period, from any node, no other is made. Nodes
// that share a store therefore make one backup between them, with the leader going first. A node with a store of its
// own makes every backup itself.
//
// Schedule never removes the newest verified backup. It only removes scheduled backups that this cluster's nodes made
// since the last restore. A restore may be only a rehearsal, so a restored cluster makes no backups until an operator
// runs 'lockstep operator snapshot release'.
type Schedule struct {
	Keeper *Keeper
	Store  store.Store
	Every  time.Duration
	Retain time.Duration // how long backups are kept; 0 means forever
	// MayBackUp reports whether this node may make a backup now, and whether it is the leader.
	MayBackUp func() (may, leads bool)
	// OnEvent is called with EventSaved or EventRemoved and the name of the backup.
	OnEvent func(event, file string)
	Logger  *slog.Logger

	// nextAttempt is the earliest time of the next attempt. It and the fields below, up to mu, are owned by Run.
	nextAttempt    time.Time
	listedAt       time.Time    // when the store was last listed
	waitingSince   time.Time    // when this node started waiting for the leader's backup
	failedAttempts int          // failures since the last success
	lastVerified   archive.Name // the last backup that was read back and verified
	// listedFor is the name that a new backup would have had when the store was last listed. It shows whether the
	// cluster was restored since.
	listedFor archive.Name
	// misdated holds the backups that were found with a date in the future. Each maps to a lower bound on its real
	// creation time.
	misdated map[archive.Name]time.Time

	mu sync.Mutex
	// startedAt is the time at which Run started. It and the fields below are guarded by mu.
	startedAt           time.Time
	newest              archive.Name // the newest backup; zero if none is known
	newestSize          int64
	failure             string    // why the last attempt failed; "" if a backup has been made since
	listed              bool      // whether the store has been listed successfully
	oldest              time.Time // creation time of the oldest backup that retention may remove
	oldestBeforeRestore time.Time // creation time of this cluster's oldest backup from before a restore
	foreignBackups      int       // number of backups in the store, counted while this node has no cluster
	versionsUnseen      bool      // whether the store has object versions that this node cannot list
}

// The events that are passed to Schedule.OnEvent.
const (
	EventSaved   = "BackupSaved" // a backup was saved and verified
	EventRemoved = "BackupRemoved"
)

// State returns the status of scheduled backups as far as this node knows it, or nil if there is no schedule.
func (s *Schedule) State() *ceremony.BackupAnswer {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	due := s.startedAt
	a := &ceremony.BackupAnswer{Bytes: s.newestSize, Failure: s.failure, Found: s.foreignBackups,
		VersionsUnseen: s.versionsUnseen}
	a.AwaitsRelease = s.awaitsRelease()
	began := archive.Name{Epoch: s.Keeper.FSM.View().Epoch()}.EpochStart()
	if !due.IsZero() && began.After(due) && began.Before(time.Now()) {
		due = began
	}
	if made := s.newest.Made; !made.IsZero() {
		due = made.Truncate(s.Every).Add(s.Every)
		a.Made = &made
	}
	if !due.IsZero() {
		a.OverdueSeconds = max(0, time.Since(due).Seconds())
	}
	return a
}

// awaitsRelease reports whether the state was restored from a backup and no operator has run 'lockstep operator
// snapshot release' since. A recovery from a single node also waits for that command, but does not count here, because
// it must not stop backups. Unlike a restore, a recovery has no uploaded backup.
func (s *Schedule) awaitsRelease() bool {
	v := s.Keeper.FSM.View()
	restore, _ := v.Restored()
	return v.Held() && restore.Parts > 0 && restore.Epoch == v.RestoreEpoch()
}

// reportOldest fills in c with the times of the oldest backups. It does nothing if there is no schedule.
func (s *Schedule) reportOldest(c *ceremony.Copies) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	c.Trouble = c.Trouble || !s.listed
	removed, kept := s.oldest, s.oldestBeforeRestore
	if s.Retain == 0 {
		removed, kept = time.Time{}, earlier(removed, kept)
	}
	if !removed.IsZero() {
		c.Backups, c.Keep = removed.UnixMilli(), (s.Retain + s.Every).Milliseconds()
	}
	if !kept.IsZero() {
		c.Kept = kept.UnixMilli()
	}
}

// earlier returns the earlier of two times, ignoring a zero time.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// Run makes backups until ctx ends.
func (s *Schedule) Run(ctx context.Context) {
	s.mu.Lock()
	s.startedAt = time.Now()
	s.mu.Unlock()
	for {
		s.backUpIfDue(ctx, time.Now())
		select {
		case <-ctx.Done():
			return
		case <-tick.Next(checkInterval):
		}
	}
}

// backUpIfDue makes a backup if one is due and it is this node's turn.
func (s *Schedule) backUpIfDue(ctx context.Context, now time.Time) {
	own := archive.Name{Cluster: s.Keeper.ClusterID(), Epoch: s.Keeper.FSM.View().Epoch(),
		Made: now.UTC().Truncate(time.Second), Node: s.Keeper.Name}
	may, leads := s.MayBackUp()
	may = may && !s.awaitsRelease()
	if now.Before(s.listedAt) { // The clock was set back.
		s.listedAt, s.nextAttempt, s.waitingSince = time.Time{}, time.Time{}, time.Time{}
	}
	if leads && !s.waitingSince.IsZero() { // This node has become the leader that it was waiting for.
		s.nextAttempt, s.waitingSince = time.Time{}, time.Time{}
	}
	if now.Before(s.nextAttempt) || s.hasCurrent(own) || !may && now.Sub(s.listedAt) < relistInterval &&
		own.SameHistory(s.listedFor) {
		return
	}
	s.listedAt, s.listedFor = now, own
	if own.Cluster == "" {
		s.countForeignBackups(ctx)
		return
	}
	files, err := s.list(ctx, own)
	if err == nil {
		s.verifyNewest(ctx, own)
	}
	switch {
	case err != nil:
	case s.hasCurrent(own) || !may:
		s.waitingSince = time.Time{}
		return
	case !leads && s.waitingSince.IsZero():
		wait := min(s.Every/4, maxLeaderWait)
		s.waitingSince, s.nextAttempt = now, now.Add(wait+rand.N(wait))
		return
	default:
		err = s.save(ctx, own)
	}
	s.waitingSince = time.Time{}
	if err != nil {
		s.recordFailure(ctx, now, err)
		return
	}
	s.failedAttempts = 0
	s.removeExpired(ctx, own, files)
}

// hasCurrent reports whether a backup already exists for the current period. The parameter own is the name that a
// backup made now would get.
func (s *Schedule) hasCurrent(own archive.Name) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newest.SameHistory(own) && !s.newest.IsFuture(own.Made) &&
		!s.newest.Made.Before(own.Made.Truncate(s.Every))
}

// countForeignBackups counts the backups in the store. It is called on a node that belongs to no cluster yet. If
// backups exist, the operator may want to restore one instead of creating a new cluster.
func (s *Schedule) countForeignBackups(ctx context.Context) {
	files, err := s.Store.List(ctx)
	if err != nil && ctx.Err() == nil {
		s.Logger.WarnContext(ctx, "the backup store cannot be read", "error", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.foreignBackups = 0
	for _, f := range files {
		if strings.HasSuffix(f.Name, archive.Suffix) {
			s.foreignBackups++
		}
	}
}

// list lists the backups in the store and records the newest. It ignores backups whose date is in the future because a
// clock was wrong.
func (s *Schedule) list(ctx context.Context, own archive.Name) (*inventory, error) {
	files, err := s.Store.List(ctx)
	if err != nil {
		return nil, err
	}
	st := s.takeInventory(ctx, own, files)
	s.recordOldest(own, st)
	var newest archive.Name
	var bytes int64
	for _, f := range files {
		n, ok := archive.ParseName(f.Name)
		if _, misdated := s.misdated[n]; ok && n.SameHistory(own) && !misdated && n.Made.After(newest.Made) {
			newest, bytes = n, f.Size
		}
	}
	s.setNewest(newest, bytes)
	return st, nil
}

// verifyNewest verifies the newest backup if this node made it before its last restart. The node may have been killed
// before it could verify the backup. An unreadable backup is forgotten, so that a new one is made. A damaged backup is
// also removed.
func (s *Schedule) verifyNewest(ctx context.Context, own archive.Name) {
	s.mu.Lock()
	newest := s.newest
	s.mu.Unlock()
	if newest.Node != own.Node || newest == s.lastVerified {
		return
	}
	c, err := s.Store.Open(ctx, newest.String())
	if err == nil {
		_, err = verify(c, c.Size())
		err = errors.Join(err, c.Close())
	}
	if err == nil {
		s.lastVerified = newest
		return
	}
	s.Logger.ErrorContext(ctx, "the newest backup cannot be read", "file", newest.String(), "error", err)
	if isDamaged(err) {
		if err := s.Store.Remove(ctx, newest.String()); err != nil {
			s.Logger.WarnContext(ctx, "a damaged backup could not be removed", "file", newest.String(), "error", err)
		}
	}
	s.setNewest(archive.Name{}, 0)
}

// verify reads and verifies a whole backup. A read failure is returned as the store's own error, because it does not
// show that the backup is damaged.
func verify(r io.ReaderAt, size int64) (*archive.Manifest, error) {
	from := &errRecordingReader{ReaderAt: r}
	f, err := archive.Open(from, size)
	if err == nil {
		err = f.Verify()
	}
	if from.err != nil {
		return nil, from.err
	}
	if err != nil {
		return nil, err
	}
	return &f.Manifest, nil
}

// errRecordingReader is an io.ReaderAt that remembers its last read error. It is not safe for concurrent use.
type errRecordingReader struct {
	io.ReaderAt
	err error
}

func (n *errRecordingReader) ReadAt(p []byte, off int64) (int, error) {
	read, err := n.ReaderAt.ReadAt(p, off)
	if err != nil && err != io.EOF {
		n.err = err
	}
	return read, err
}

func isDamaged(err error) bool {
	return errors.Is(err, archive.ErrFile) || errors.Is(err, fsm.ErrSnapshot)
}

// setNewest records the newest backup. A backup that is newer than the previous newest clears the last failure.
func (s *Schedule) setNewest(newest archive.Name, bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if newest.Made.After(s.newest.Made) {
		s.failure = ""
	}
	s.newest, s.newestSize, s.foreignBackups = newest, bytes, 0
}

// save makes a backup. The backup counts only after it has been read back and verified.
func (s *Schedule) save(ctx context.Context, own archive.Name) error {
	began := time.Now()
	if err := s.Store.Sweep(ctx, func(file string) bool {
		n, ok := archive.ParseName(file)
		return ok && n.Cluster == own.Cluster && n.Node == own.Node
	}); err != nil {
		s.Logger.WarnContext(ctx, "the remains of an unfinished backup could not be removed", "error", err)
	}
	var written *archive.Manifest
	var bytes int64
	err := s.Store.Put(ctx, own.String(), func(w io.Writer) (err error) {
		written, err = s.Keeper.Write(w)
		return err
	}, func(r io.ReaderAt, size int64) error {
		bytes = size
		m, err := verify(r, size)
		if err == nil && *m != *written {
			err = fmt.Errorf("%w: it differs from the backup that was written", archive.ErrFile)
		}
		return err
	})
	if err != nil {
		return err
	}
	s.lastVerified = own
	s.setNewest(own, bytes)
	s.OnEvent(EventSaved, own.String())
	s.Logger.InfoContext(ctx, "a backup was created and verified",
		"file", own.String(), "bytes", bytes, "keys", written.Keys, "index", written.Index, "took",
		time.Since(began).Round(time.Millisecond))
	return nil
}

// recordFailure records a failed attempt and delays the next attempt with exponential backoff. An attempt that ended
// because the node was sealed or stopped does not count as a failure.
func (s *Schedule) recordFailure(ctx context.Context, now time.Time, err error) {
	if ctx.Err() != nil || kms.CodeOf(err) == kms.CodeSealed {
		return
	}
	wait := min(minRetryDelay<<min(s.failedAttempts, 10), maxRetryDelay)
	s.failedAttempts++
	s.nextAttempt = now.Add(wait)
	s.mu.Lock()
	s.failure = publicFailureReason(err)
	s.mu.Unlock()
	s.Logger.ErrorContext(ctx, "no backup was made", "error", err, "next_attempt_in", wait)
}

// publicFailureReason explains why a backup failed. The text may be shown to anyone, so it names no file, address or
// bucket.
func publicFailureReason(err error) string {
	var network net.Error
	switch {
	case platform.DiskFull(err), errors.Is(err, store.ErrNoSpace):
		return "no space is left at the backup destination"
	case errors.Is(err, fs.ErrPermission):
		return "access to the backup destination is denied"
	case errors.Is(err, fs.ErrNotExist):
		return "the backup destination does not exist"
	case errors.Is(err, context.DeadlineExceeded), errors.As(err, &network):
		return "the backup destination does not respond"
	case isDamaged(err):
		return "the backup could not be read back"
	}
	return "see the node's log for the cause"
}
