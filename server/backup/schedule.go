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
	lookEvery   = 5 * time.Second  // whether a backup is due, by what is in memory
	askAgain    = 10 * time.Minute // the place for its newest backup, while this node may make none
	longestWait = 10 * time.Minute // how long the others wait for the leader
	firstRetry  = time.Minute
	lastRetry   = time.Hour
)

// Schedule makes backups by itself, one for each period of Every in UTC. Nodes agree by looking at the place: one that has a backup of the period
// needs no other, whoever made it. So nodes with a place in common make one together, the leader first, and each node with a place of its own has all.
//
// It promises that the newest backup that was verified stays, and that it removes none but those that nodes of this cluster made by schedule since its
// last restore. A restored cluster makes none before it is released, because it may be a rehearsal.
type Schedule struct {
	Keeper *Keeper
	Place  store.Place
	Every  time.Duration
	Retain time.Duration // 0: for ever
	// Turn says whether this node may make a backup now, and whether it leads.
	Turn   func() (may, leads bool)
	Tell   func(event, file string)
	Logger *slog.Logger

	next   time.Time    // owned by Run, as are those below: nothing is done before
	asked  time.Time    // when the place was last asked for its newest backup
	due    time.Time    // since when this node waits for the leader
	failed int          // times, since the last success
	read   archive.Name // the last one that was read back
	// askedFor has the cluster and epoch for which the place was last asked.
	askedFor archive.Name
	// misdated has the backups that were seen with a date in the future, each with a time before it was really made.
	misdated map[archive.Name]time.Time

	mu     sync.Mutex
	began  time.Time    // guarded by mu, as are those below: when Run did
	newest archive.Name // zero while none is known
	bytes  int64
	why    string    // the last one failed; "" when one was made since
	looked bool      // the place has said what is there
	oldest time.Time // when the oldest backup was made that retain may remove; there is none before
	kept   time.Time // the same of the others of this cluster, from before a restore
	others int       // backups in the place, counted while this node belongs to no cluster
	unseen bool      // the place has versions that this node cannot list
}

// What Tell is told of.
const (
	EventSaved   = "BackupSaved" // and verified
	EventRemoved = "BackupRemoved"
)

// State returns how the backups are, as far as this node knows; nil without a schedule.
func (s *Schedule) State() *ceremony.BackupAnswer {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	due := s.began
	a := &ceremony.BackupAnswer{Bytes: s.bytes, Failure: s.why, Found: s.others, VersionsUnseen: s.unseen}
	a.AwaitsRelease = s.awaitsRelease()
	began := archive.Name{Epoch: s.Keeper.FSM.View().Epoch()}.Began()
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

// awaitsRelease reports whether the state is a restore that was not released. Other holds do not stop backups: a
// recovery begins an epoch of its own, without a staged snapshot.
func (s *Schedule) awaitsRelease() bool {
	v := s.Keeper.FSM.View()
	restore, _ := v.Restored()
	return v.Held() && restore.Parts > 0 && restore.Epoch == v.Epoch()
}

// reach notes from when the oldest backups are. Without a schedule there are none.
func (s *Schedule) reach(c *ceremony.Copies) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	c.Trouble = c.Trouble || !s.looked
	removed, kept := s.oldest, s.kept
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

// earlier returns the earlier of two times, of which a zero one is none.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// Run makes backups until ctx ends.
func (s *Schedule) Run(ctx context.Context) {
	s.mu.Lock()
	s.began = time.Now()
	s.mu.Unlock()
	for {
		s.look(ctx, time.Now())
		select {
		case <-ctx.Done():
			return
		case <-tick.Next(lookEvery):
		}
	}
}

// look makes a backup if one is due and it is this node's turn.
func (s *Schedule) look(ctx context.Context, now time.Time) {
	own := archive.Name{Cluster: s.Keeper.ClusterID(), Epoch: s.Keeper.FSM.View().Epoch(), Made: now.UTC().Truncate(time.Second), Node: s.Keeper.Name}
	may, leads := s.Turn()
	may = may && !s.awaitsRelease()
	if now.Before(s.asked) { // The clock was set back.
		s.asked, s.next, s.due = time.Time{}, time.Time{}, time.Time{}
	}
	if now.Before(s.next) || s.has(own) || !may && now.Sub(s.asked) < askAgain && own.Same(s.askedFor) {
		return
	}
	s.asked, s.askedFor = now, own
	if own.Cluster == "" {
		s.countOthers(ctx)
		return
	}
	files, err := s.ask(ctx, own)
	if err == nil {
		s.reread(ctx, own)
	}
	switch {
	case err != nil:
	case s.has(own) || !may:
		s.due = time.Time{}
		return
	case !leads && s.due.IsZero():
		wait := min(s.Every/4, longestWait)
		s.due, s.next = now, now.Add(wait+rand.N(wait))
		return
	default:
		err = s.save(ctx, own)
	}
	s.due = time.Time{}
	if err != nil {
		s.fail(ctx, now, err)
		return
	}
	s.failed = 0
	s.retain(ctx, own, files)
}

// has reports whether there is a backup of the period in which own would be made.
func (s *Schedule) has(own archive.Name) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newest.Same(own) && !s.newest.Future(own.Made) && !s.newest.Made.Before(own.Made.Truncate(s.Every))
}

// countOthers counts the backups in the place of a node without a cluster, which then may be meant to be restored.
func (s *Schedule) countOthers(ctx context.Context) {
	files, err := s.Place.List(ctx)
	if err != nil && ctx.Err() == nil {
		s.Logger.WarnContext(ctx, "the place where backups go cannot be read", "error", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.others = 0
	for _, f := range files {
		if strings.HasSuffix(f.Name, archive.Suffix) {
			s.others++
		}
	}
}

// ask lists the backups at the destination and notes the newest. It ignores backups that a wrong clock dated in the future.
func (s *Schedule) ask(ctx context.Context, own archive.Name) (*stock, error) {
	files, err := s.Place.List(ctx)
	if err != nil {
		return nil, err
	}
	st := s.takeStock(ctx, own, files)
	s.noteReach(own, st)
	var newest archive.Name
	var bytes int64
	for _, f := range files {
		n, ok := archive.ParseName(f.Name)
		if _, misdated := s.misdated[n]; ok && n.Same(own) && !misdated && n.Made.After(newest.Made) {
			newest, bytes = n, f.Size
		}
	}
	s.note(newest, bytes)
	return st, nil
}

// reread reads the newest backup if this node made it before its start: it may have been killed before it had read it back. One that cannot be read
// does not count, and does not stay if it is damaged.
func (s *Schedule) reread(ctx context.Context, own archive.Name) {
	s.mu.Lock()
	newest := s.newest
	s.mu.Unlock()
	if newest.Node != own.Node || newest == s.read {
		return
	}
	c, err := s.Place.Open(ctx, newest.String())
	if err == nil {
		_, err = verify(c, c.Size())
		err = errors.Join(err, c.Close())
	}
	if err == nil {
		s.read = newest
		return
	}
	s.Logger.ErrorContext(ctx, "the newest backup cannot be read", "file", newest.String(), "error", err)
	if damaged(err) {
		if err := s.Place.Remove(ctx, newest.String()); err != nil {
			s.Logger.WarnContext(ctx, "a damaged backup could not be removed", "file", newest.String(), "error", err)
		}
	}
	s.note(archive.Name{}, 0)
}

// verify reads all of a backup. What cannot be read is an error of the place, and says nothing of the backup.
func verify(r io.ReaderAt, size int64) (*archive.Manifest, error) {
	from := &noting{ReaderAt: r}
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

// noting remembers what went wrong with reading. It is read by one at a time.
type noting struct {
	io.ReaderAt
	err error
}

func (n *noting) ReadAt(p []byte, off int64) (int, error) {
	read, err := n.ReaderAt.ReadAt(p, off)
	if err != nil && err != io.EOF {
		n.err = err
	}
	return read, err
}

func damaged(err error) bool {
	return errors.Is(err, archive.ErrFile) || errors.Is(err, fsm.ErrSnapshot)
}

// note remembers the newest backup. With one of this period whatever failed before is over.
func (s *Schedule) note(newest archive.Name, bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if newest.Made.After(s.newest.Made) {
		s.why = ""
	}
	s.newest, s.bytes, s.others = newest, bytes, 0
}

// save makes a backup, which counts once it was read back.
func (s *Schedule) save(ctx context.Context, own archive.Name) error {
	began := time.Now()
	if err := s.Place.Sweep(ctx, func(file string) bool {
		n, ok := archive.ParseName(file)
		return ok && n.Cluster == own.Cluster && n.Node == own.Node
	}); err != nil {
		s.Logger.WarnContext(ctx, "what is left of an unfinished backup could not be removed", "error", err)
	}
	var written *archive.Manifest
	var bytes int64
	err := s.Place.Put(ctx, own.String(), func(w io.Writer) (err error) {
		written, err = s.Keeper.Write(w)
		return err
	}, func(r io.ReaderAt, size int64) error {
		bytes = size
		m, err := verify(r, size)
		if err == nil && *m != *written {
			err = fmt.Errorf("%w: it is another one than was written", archive.ErrFile)
		}
		return err
	})
	if err != nil {
		return err
	}
	s.read = own
	s.note(own, bytes)
	s.Tell(EventSaved, own.String())
	s.Logger.InfoContext(ctx, "a backup was made and verified", "file", own.String(), "bytes", bytes, "keys", written.Keys, "index", written.Index, "took", time.Since(began).Round(time.Millisecond))
	return nil
}

// fail has the next attempt wait, the longer the more have failed. A node that is sealed or stopped meanwhile has not failed.
func (s *Schedule) fail(ctx context.Context, now time.Time, err error) {
	if ctx.Err() != nil || kms.CodeOf(err) == kms.CodeSealed {
		return
	}
	wait := min(firstRetry<<min(s.failed, 10), lastRetry)
	s.failed++
	s.next = now.Add(wait)
	s.mu.Lock()
	s.why = reason(err)
	s.mu.Unlock()
	s.Logger.ErrorContext(ctx, "no backup was made", "error", err, "next_attempt_in", wait)
}

// reason says why a backup failed, to everybody: it names no file, address or bucket.
func reason(err error) string {
	var network net.Error
	switch {
	case platform.DiskFull(err), errors.Is(err, store.ErrNoSpace):
		return "no space is left where backups go"
	case errors.Is(err, fs.ErrPermission):
		return "access to where backups go is denied"
	case errors.Is(err, fs.ErrNotExist):
		return "the place where backups go does not exist"
	case errors.Is(err, context.DeadlineExceeded), errors.As(err, &network):
		return "the place where backups go does not answer"
	case damaged(err):
		return "what was written could not be read back"
	}
	return "the node's log says why"
}
