package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/hung"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/internal/tick"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
)

const (
	checkInterval   = 5 * time.Second  // interval between in-memory checks of whether a backup is due
	relistInterval  = 5 * time.Minute  // longest interval between store listings
	maxLeaderWait   = 10 * time.Minute // a follower gives the leader up to twice this long to make a backup
	extraLeaderWait = 20 * time.Second // the same for a backup outside the schedule
	minRetryDelay   = time.Minute
	maxRetryDelay   = time.Hour
)

// Schedule makes automatic backups, one for each period of length Every, aligned in UTC. Nodes coordinate only through
// the backup store: if the store already has a backup of the current period, from any node, no other is made. Nodes
// that share a store therefore make one backup between them, with the leader going first. A node with a store of its
// own makes every backup itself. A rekey, a merge or a missing file causes an extra backup.
//
// Schedule never removes the newest verified backup. It only removes scheduled backups that this cluster's nodes made
// since the last restore. A restore may be only a rehearsal, so a restored cluster makes no backups until an operator
// runs 'lockstep operator snapshot release'.
type Schedule struct {
	Keeper *Keeper
	Store  store.Store
	To     string // the path or URL of Store
	Every  time.Duration
	Retain time.Duration // how long backups are kept; 0 means forever
	// MayBackUp reports whether this node may make a backup now, and whether it is the leader.
	MayBackUp func() (may, leads bool)
	// Confirm returns nil once this node has applied every change that was committed before the call.
	Confirm func(context.Context) error
	// OnEvent is called with EventSaved or EventRemoved and the name of the backup.
	OnEvent func(event, file string)
	Logger  *slog.Logger
	// IsLocal reports whether the backup directory is on this node's own disk. It may block. It is nil for a bucket.
	IsLocal func() bool

	local     atomic.Bool // the last result of IsLocal
	directory hung.Guard  // for calls of IsLocal

	// nextAttempt is the earliest time of the next attempt. It and the fields below, up to mu, are owned by Run.
	nextAttempt    time.Time
	listedAt       time.Time    // when the store was last listed
	waitingSince   time.Time    // when this node started waiting for the leader's backup
	failedAttempts int          // failures since the last success
	lastVerified   archive.Name // the last backup that was read back and verified
	saved          archive.Name // the last backup that this process made
	nextLook       time.Time    // when to list the store again
	listedFor      situation    // as of the last listing
	replaced       time.Time    // start of the last period in which a missing backup was replaced
	manifests      map[store.File]stored
	marks          marks
	omissions      omissions
	protected      map[archive.Name]bool // backups that retention must skip
	awaited        map[archive.Name]bool // archived backups that must be read before they can expire
	undecided      bool                  // whether a backup is beyond this node's state, which may only be lagging
	// misdated holds the backups that were found with a date in the future. Each maps to a lower bound on its real
	// creation time.
	misdated map[archive.Name]time.Time

	mu sync.Mutex
	// startedAt is the time at which Run started. It and the fields below are written by Run, under mu.
	startedAt           time.Time
	newest              stored    // the newest backup in the store; zero if none is known
	last                stored    // like newest, but it may have left the store
	ahead               []stored  // unmerged backups with changes that the cluster has lost, newest first
	omitted             []stored  // backups that are later than the restored one, merged or not, newest first
	lookingSince        time.Time // when the running look at the store began
	unchecked           string    // why the last look was incomplete
	extraFailure        string    // like failure, for a backup outside the schedule
	failure             string    // why the last attempt failed; "" if a backup has been made since
	listed              bool      // whether the store has been listed successfully
	oldest              time.Time // creation time of the oldest backup that retention may remove
	oldestBeforeRestore time.Time // creation time of this cluster's oldest backup from before a restore
	foreignBackups      int       // number of backups in the store, counted while this node has no cluster
	versionsUnseen      bool      // whether the store has object versions that this node cannot list
	// denied holds the expired backups that this node may not delete.
	denied map[archive.Name]denial
}

// situation holds everything whose change calls for a look at the store.
type situation struct {
	history             archive.Name // with the start of the period
	may, leads, settled bool
	pause               fsm.Pause
	level               uint32
	seal, marks, merges uint64
}

func (s *Schedule) situation(own archive.Name) situation {
	v := s.Keeper.FSM.View()
	own.Made = own.Made.Truncate(s.Every)
	at := situation{history: own, level: v.Level(), merges: s.Keeper.merges.Load(), settled: isFailoverSettled(v)}
	at.may, at.leads = s.MayBackUp()
	_, held := s.Keeper.stateToBackUp()
	at.may = at.may && !s.awaitsRelease() && held == nil
	if all := s.Keeper.FSM.Pauses(); len(all) > 0 {
		at.pause = all[len(all)-1]
	}
	at.seal, _ = v.Revision(fsm.KindSealConfig, seal.RecordID)
	at.marks, _ = v.Revision(fsm.KindRestore, marksID)
	return at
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
	v := s.Keeper.FSM.View()
	a := &ceremony.BackupAnswer{Failure: s.failure, Found: s.foreignBackups, VersionsUnseen: s.versionsUnseen,
		Gone: s.isGone(), OldShares: hasOldShares(v, s.newest.manifest), Trouble: cmp.Or(s.unchecked, s.extraFailure),
		Local: s.local.Load()}
	if !s.lookingSince.IsZero() && time.Since(s.lookingSince) > relistInterval {
		a.Trouble = publicFailureReason(context.DeadlineExceeded)
	}
	for _, d := range s.denied { // Once another node makes the backups, this one no longer tries.
		if d.repeated && time.Since(d.first) >= denialGracePeriod && s.last.Node == s.Keeper.Name {
			a.DeletionDenied = true
		}
	}

	ahead := s.ahead
	if len(s.omitted) > 0 && remindsOfOmitted(v) {
		ahead = slices.Concat(ahead, s.omitted)
	}
	if len(ahead) > 0 {
		known, _ := marksIn(v) // The reminder ends with the merge, not with the next look.
		if i := slices.IndexFunc(ahead, func(b stored) bool { return !anyHas(known.Merged, b.manifest) }); i >= 0 {
			a.Ahead = ahead[i].String()
		}
	}

	if a.Found > 0 && !strings.HasPrefix(s.To, store.Scheme) {
		a.Destination = s.To
	}
	a.AwaitsRelease = s.awaitsRelease()
	began := archive.Name{Epoch: v.Epoch()}.EpochStart()
	if !due.IsZero() && began.After(due) && began.Before(time.Now()) {
		due = began
	}
	if made := s.last.Made; !made.IsZero() {
		due = made.Truncate(s.Every).Add(s.Every)
	}
	if made := s.newest.Made; !made.IsZero() && s.newest.Epoch == v.Epoch() {
		a.Made, a.Bytes = &made, s.newest.size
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
		interval := checkInterval
		if s.undecided { // An operator who unseals a reverted cluster should hear of it at once.
			interval = time.Second
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.Next(interval):
		}
	}
}

// backUpIfDue makes a backup if one is due and it is this node's turn.
func (s *Schedule) backUpIfDue(ctx context.Context, now time.Time) {
	own := archive.Name{Cluster: s.Keeper.ClusterID(), Epoch: s.Keeper.FSM.View().Epoch(),
		Made: now.UTC().Truncate(time.Second), Node: s.Keeper.Name}
	at := s.situation(own)
	if now.Before(s.listedAt) { // The clock was set back.
		s.nextLook, s.nextAttempt, s.waitingSince = time.Time{}, time.Time{}, time.Time{}
	}
	if at.leads && !s.waitingSince.IsZero() { // This node has become the leader that it was waiting for.
		s.nextAttempt, s.waitingSince = time.Time{}, time.Time{}
	}
	if at == s.listedFor && now.Before(s.nextLook) {
		return
	}
	s.listedAt, s.listedFor, s.nextLook = now, at, now.Add(min(relistInterval, s.Every/4))
	if own.Cluster == "" {
		s.countForeignBackups(ctx)
		return
	}
	files, err := s.look(ctx, own, at.may)
	scheduled := !s.hasCurrent(own)
	extra := s.needsExtra(own, at.leads)
	if at.may && (at.leads || len(s.ahead) > 0) {
		s.replicateMarks(ctx)
	}
	wait := min(s.Every/4, maxLeaderWait)
	if extra && (!scheduled || !s.isGone()) {
		wait = min(wait, extraLeaderWait)
	}
	waiting, due := !s.waitingSince.IsZero(), !now.Before(s.nextAttempt)
	switch {
	case !scheduled && !extra, !at.may && err == nil:
		s.waitingSince, s.nextAttempt = time.Time{}, time.Time{}
	case err == nil && !at.leads && (!waiting && due || waiting && s.nextAttempt.Sub(now) > 2*wait):
		s.waitingSince, s.nextAttempt = now, now.Add(wait+rand.N(wait))
	case due:
		s.waitingSince = time.Time{}
		if err == nil {
			s.replicateMarks(ctx) // A merge of this backup needs the pauses of its history.
			err = s.save(ctx, own)
		}
		if err != nil {
			s.recordFailure(ctx, now, err, scheduled)
		} else if scheduled { // Extra backups push out no others.
			s.removeExpired(ctx, own, files)
		}
	}
	if s.failure != "" || s.extraFailure != "" { // Another node's backup ends the failure.
		s.nextLook = earlier(s.nextLook, now.Add(minRetryDelay))
	}
	if s.nextAttempt.After(now) {
		s.nextLook = earlier(s.nextLook, s.nextAttempt)
	}
}

func (s *Schedule) replicateMarks(ctx context.Context) {
	if err := s.Keeper.replicate(ctx, s.marks); err != nil && ctx.Err() == nil {
		s.Logger.WarnContext(ctx, "the backup marks could not be replicated yet", "error", err)
	}
}

// hasCurrent reports whether a backup was made in the current period. The parameter own is the name that a backup made
// now would get.
func (s *Schedule) hasCurrent(own archive.Name) bool {
	return s.last.SameHistory(own) && !s.last.IsFuture(own.Made) && !s.last.Made.Before(own.Made.Truncate(s.Every))
}

// countForeignBackups counts the backups in the store. It is called on a node that belongs to no cluster yet. If
// backups exist, the operator may want to restore one instead of creating a new cluster.
func (s *Schedule) countForeignBackups(ctx context.Context) {
	files, err := s.list(ctx)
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

// look lists the backups in the store, compares them with the cluster and records the newest. That is never one whose
// date is in the future because a clock was wrong, or one of a lost history.
func (s *Schedule) look(ctx context.Context, own archive.Name, may bool) (st *inventory, err error) {
	s.marks, _ = s.Keeper.mark(marks{}) // The pauses are saved even if the store fails. compare reports errors.
	s.mu.Lock()
	s.lookingSince = time.Now()
	s.mu.Unlock()
	var incomplete error
	defer func() { s.endLook(ctx, cmp.Or(err, incomplete)) }()
	files, err := s.list(ctx)
	if errors.Is(err, fs.ErrNotExist) {
		s.setNewest(own, stored{}, false)
	}
	if err != nil {
		return nil, err
	}
	all := s.readManifests(ctx, own, files)
	incomplete = s.compare(ctx, all, may)
	if err := s.findOmitted(ctx, own.Cluster, files); incomplete == nil {
		incomplete = err
	}

	st = s.takeInventory(ctx, own, files)
	s.recordOldest(own, st)
	var newest stored
	for _, b := range all {
		if _, misdated := s.misdated[b.Name]; misdated || b.lost || !b.SameHistory(own) {
			continue
		}
		if s.verifyNewest(ctx, own, b) && !isDamaged(b.err) {
			newest = b
			break
		}
	}
	s.setNewest(own, newest, slices.ContainsFunc(all, func(b stored) bool { return b.lost && b.Name == s.last.Name }))
	return st, nil
}

func (s *Schedule) endLook(ctx context.Context, err error) {
	why := ""
	if err != nil && ctx.Err() == nil {
		why = publicFailureReason(err)
		s.nextLook = earlier(s.nextLook, s.listedAt.Add(minRetryDelay))
		if why != s.unchecked {
			s.Logger.WarnContext(ctx, "the stored backups cannot be checked", "error", err)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lookingSince, s.unchecked = time.Time{}, why
}

// verifyNewest verifies the newest backup if this node made it before its last restart. The node may have been killed
// before it could verify the backup. It returns false for an unreadable backup, so that a new one is made. A damaged
// backup is also removed.
func (s *Schedule) verifyNewest(ctx context.Context, own archive.Name, b stored) bool {
	newest := b.Name
	if newest.Node != own.Node || !newest.Made.After(s.lastVerified.Made) {
		return true
	}
	c, err := s.Store.Open(ctx, newest.String())
	if err == nil {
		_, err = verify(c, c.Size())
		err = errors.Join(err, c.Close())
	}
	if err == nil {
		s.lastVerified = newest
		return true
	}
	s.Logger.ErrorContext(ctx, "the newest backup cannot be read", "file", newest.String(), "error", err)
	if isDamaged(err) {
		if err := s.Store.Remove(ctx, newest.String()); err != nil {
			s.Logger.WarnContext(ctx, "a damaged backup could not be removed", "file", newest.String(), "error", err)
		} else {
			s.Logger.WarnContext(ctx, "a damaged backup was removed", "file", newest.String())
		}
	}
	return false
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

// setNewest records the newest backup in the store. A new one clears the last failure. lastLost says that the last
// backup has turned out to belong to a lost history.
func (s *Schedule) setNewest(own archive.Name, newest stored, lastLost bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if lastLost || !s.last.SameHistory(own) || s.last.IsFuture(own.Made) {
		s.last = stored{}
	}
	if newest.Made.After(s.last.Made) && s.hasCurrent(own) && s.isGone() {
		s.replaced = own.Made.Truncate(s.Every)
	}
	if !newest.Made.Before(s.last.Made) {
		if newest.Made.After(s.newest.Made) || newest.Made.After(s.last.Made) {
			s.failure, s.extraFailure, s.failedAttempts = "", "", 0
		}
		s.last = newest
	}
	s.newest, s.foreignBackups = newest, 0
}

// save makes a backup. The backup counts only after it has been read back and verified.
func (s *Schedule) save(ctx context.Context, own archive.Name) error {
	began := time.Now()
	state, err := s.Keeper.stateToBackUp()
	if err != nil {
		return err
	}
	if err := s.Store.Sweep(ctx, func(file string) bool {
		n, ok := archive.ParseName(file)
		return ok && n.Cluster == own.Cluster && n.Node == own.Node
	}); err != nil {
		s.Logger.WarnContext(ctx, "the remains of an unfinished backup could not be removed", "error", err)
	}
	var written *archive.Manifest
	var bytes int64
	err = s.Store.Put(ctx, own.String(), func(w io.Writer) (err error) {
		written, err = s.Keeper.writeState(w, state)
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
	s.lastVerified, s.saved = own, own
	s.setNewest(own, stored{Name: own, size: bytes, manifest: written}, false)
	s.OnEvent(EventSaved, own.String())
	s.Logger.InfoContext(ctx, "a backup was created and verified",
		"file", own.String(), "bytes", bytes, "keys", written.Keys, "index", written.Index, "took",
		time.Since(began).Round(time.Millisecond))
	return nil
}

// recordFailure records a failed attempt and delays the next attempt with exponential backoff. An attempt that ended
// because the node was sealed or stopped does not count as a failure.
func (s *Schedule) recordFailure(ctx context.Context, now time.Time, err error, scheduled bool) {
	if ctx.Err() != nil || kms.CodeOf(err) == kms.CodeSealed || errors.Is(err, errDiscarding) {
		s.nextLook = now
		return
	}
	wait := min(minRetryDelay<<min(s.failedAttempts, 10), maxRetryDelay)
	s.failedAttempts++
	s.nextAttempt = now.Add(wait)
	s.mu.Lock()
	if scheduled {
		s.failure = publicFailureReason(err)
	} else {
		s.extraFailure = publicFailureReason(err)
	}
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
	case errors.Is(err, syscall.EROFS):
		return "the backup destination is read-only; if it is mounted for writing, and not below /boot, /etc or " +
			"/usr, set ProtectSystem=full instead of ReadWritePaths= in the systemd drop-in backup.conf, run " +
			"'systemctl daemon-reload', and restart and unseal the node"
	case errors.Is(err, context.DeadlineExceeded), errors.As(err, &network):
		return "the backup destination does not respond"
	case errors.Is(err, store.ErrRegion):
		return "the bucket is in another region; the node's log has the value for AWS_REGION"
	case errors.Is(err, errNotReadYet):
		return errNotReadYet.Error()
	case errors.Is(err, errArchivedAhead):
		return errArchivedAhead.Error()
	case isDamaged(err):
		return "the backup could not be read back"
	}
	return "see the node's log for the cause"
}
