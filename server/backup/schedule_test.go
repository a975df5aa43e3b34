package backup

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

const clusterID = "0123456789abcdef0123456789abcdef"

// keeper returns the Keeper of a node whose state can be backed up. The node's catalog is sealed at the end of the
// test.
func keeper(t *testing.T, name string) *Keeper {
	t.Helper()
	config, _, barrier, err := seal.Initialize(seal.Params{Shares: 3, Threshold: 2, AllowUnlocked: true})
	if err != nil {
		t.Fatal(err)
	}
	body, err := config.Encode()
	if err != nil {
		t.Fatal(err)
	}
	state := fsm.New(fsm.Options{})
	data, err := fsm.EncodeBatch(1, []fsm.Txn{{ID: fsm.TxnID{1}, Event: "test", Based: 1,
		Writes: []fsm.Write{{Kind: fsm.KindSealConfig, ID: seal.RecordID, Revision: 1, Body: body}}}})
	if err != nil {
		t.Fatal(err)
	}
	state.Apply(&raft.Log{Index: 1, Type: raft.LogCommand, Data: data})
	k := &Keeper{FSM: state, Catalog: catalog.New(state, "aws", slog.New(slog.DiscardHandler)), ClusterID: func() string { return clusterID }, Name: name, Version: "1"}
	k.MarksFile = filepath.Join(t.TempDir(), "marks")
	k.LogNow = func() int64 { return state.View().LogTime() }
	k.Propose = failToPropose // Each keeper has a state of its own, and all must stay at the same index.
	if err := k.Catalog.Unseal(t.Context(), barrier); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(k.Catalog.Seal)
	return k
}

// node is a node that makes a backup every day.
type node struct {
	*Schedule
	may   atomic.Bool
	leads atomic.Bool
	told  []string
	stop  context.CancelFunc
}

func newNode(t *testing.T, name string, where store.Store, leads bool) *node {
	n := &node{}
	n.leads.Store(leads)
	n.may.Store(true)
	n.Schedule = &Schedule{Keeper: keeper(t, name), Store: where, Every: 24 * time.Hour, Retain: 72 * time.Hour,
		Logger:    slog.New(slog.DiscardHandler),
		MayBackUp: func() (bool, bool) { return n.may.Load(), n.leads.Load() },
		OnEvent:   func(event, file string) { n.told = append(n.told, event+" "+file) }}
	return n
}

func (n *node) start(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	n.stop = cancel
	go n.Run(ctx)
}

// pass lets time pass.
func pass(d time.Duration) {
	time.Sleep(d) // This advances the synctest bubble's fake clock.
	synctest.Wait()
}

// made returns when, and by which node, each backup in a directory was made. It checks that each backup is intact.
func made(t *testing.T, dir string) (all []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		name, ok := archive.ParseName(e.Name())
		if !ok || name.Epoch != fsm.FirstEpoch || name.Cluster != clusterID {
			continue
		}
		f, err := os.Open(filepath.Join(dir, e.Name()))
		if err != nil {
			t.Fatal(err)
		}
		info, _ := f.Stat()
		b, err := archive.Open(f, info.Size())
		if err == nil {
			err = errors.Join(b.Verify(), f.Close())
		}
		if err != nil {
			t.Errorf("%s: %v", e.Name(), err)
		}
		all = append(all, name.Made.Format("02 15:04 ")+name.Node)
	}
	return all
}

func same(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A backup is made in each period and old backups are removed, but other files in the directory are kept. The synctest
// clock starts at midnight on January 1, 2000.
func TestSchedule(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		others := []string{"lockstep.backup", "lockstep-" + strings.Repeat("0", 32) + "-1-19990101T000000Z-a.backup", "lockstep-" + clusterID + "-2-19990101T000000Z-a.backup",
			".lockstep-" + clusterID + "-1-19990101T000000Z-b.backup.part-1"}
		old, cutOff := "lockstep-"+clusterID+"-1-19990101T000000Z-b.backup", ".lockstep-"+clusterID+"-1-19990101T000000Z-a.backup.part-1"
		for _, name := range append([]string{old, cutOff}, others...) {
			if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		n := newNode(t, "a", store.Directory{Path: dir}, true)
		reach := func(want time.Time) {
			t.Helper()
			var c ceremony.Copies
			if n.reportOldest(&c); c.Trouble || c.Backups != want.UnixMilli() ||
				c.Keep != (96*time.Hour).Milliseconds() ||
				c.Kept != time.Date(1999, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli() {
				t.Errorf("the oldest backups are %+v, want %v", c, want)
			}
		}
		var c ceremony.Copies
		if n.reportOldest(&c); !c.Trouble {
			t.Errorf("before it has looked: %+v", c)
		}
		pass(90 * time.Minute)
		n.start(t)
		synctest.Wait()
		reach(time.Now())
		same(t, made(t, dir), "01 01:30 a")
		if len(n.told) != 2 || n.told[1] != "BackupRemoved "+old {
			t.Errorf("%q", n.told)
		}
		s := n.State()
		if s.Made == nil || time.Since(*s.Made) > time.Minute || s.Bytes < 500 || s.OverdueSeconds != 0 || s.Failure != "" {
			t.Errorf("%+v", s)
		}
		pass(22*time.Hour + 29*time.Minute)
		same(t, made(t, dir), "01 01:30 a")
		pass(2 * time.Minute)
		same(t, made(t, dir), "01 01:30 a", "02 00:00 a")
		pass(30 * 24 * time.Hour)
		same(t, made(t, dir), "29 00:00 a", "30 00:00 a", "31 00:00 a", "01 00:00 a")
		reach(time.Date(2000, 1, 29, 0, 0, 0, 0, time.UTC))
		for _, name := range others {
			if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
				t.Error(err)
			}
		}
		if _, err := os.Stat(filepath.Join(dir, cutOff)); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("what a killed node left is there: %v", err)
		}
		n.stop()
	})
}

// Nodes that share a directory make one backup per period. The leader makes it, or another node if the leader does not.
// A node with its own directory makes every backup itself.
func TestNodesTakeTurns(t *testing.T) {
	shared, own := t.TempDir(), t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		a, b := newNode(t, "a", store.Directory{Path: shared}, true), newNode(t, "b", store.Directory{Path: shared},
			false)
		c := newNode(t, "c", store.Directory{Path: own}, false)
		for _, n := range []*node{a, b, c} {
			n.start(t)
		}
		pass(time.Hour)
		same(t, made(t, shared), "01 00:00 a")
		if got := made(t, own); len(got) != 1 {
			t.Errorf("a follower with a directory of its own has %q", got)
		}
		if s := b.State(); s.Made == nil || s.Bytes == 0 || s.OverdueSeconds != 0 {
			t.Errorf("what b knows of the backup of a: %+v", s)
		}
		a.stop()
		pass(23*time.Hour + 5*time.Minute)
		same(t, made(t, shared), "01 00:00 a")
		pass(20 * time.Minute)
		if got := made(t, shared); len(got) != 2 || !strings.HasSuffix(got[1], " b") {
			t.Errorf("without a leader there is %q", got)
		}
		b.stop()
		c.stop()
	})
}

// A node that may not make backups still reports the age of the newest backup, and makes a backup as soon as it may.
func TestSealedNodeTellsAge(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		a, b := newNode(t, "a", store.Directory{Path: dir}, true), newNode(t, "b", store.Directory{Path: dir}, true)
		a.start(t)
		synctest.Wait()
		a.stop()
		b.may.Store(false)
		pass(26 * time.Hour)
		b.start(t)
		pass(time.Hour)
		if s := b.State(); s.Made == nil || s.OverdueSeconds != (3*time.Hour).Seconds() || s.Failure != "" {
			t.Errorf("%+v", s)
		}
		b.may.Store(true)
		pass(10 * time.Second)
		same(t, made(t, dir), "01 00:00 a", "02 03:00 b")
		b.stop()
	})
}

// A node that was killed before verifying a backup verifies it at the next start, and replaces it if it is damaged.
func TestUnreadBackup(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		unread := "lockstep-" + clusterID + "-1-20000101T000000Z-a.backup"
		if err := os.WriteFile(filepath.Join(dir, unread), []byte("LOCKSTEP-BACKUP"), 0o600); err != nil {
			t.Fatal(err)
		}
		pass(time.Hour)
		for range 2 { // The second time, the backup is intact and is kept.
			n := newNode(t, "a", store.Directory{Path: dir}, true)
			n.start(t)
			pass(time.Hour)
			same(t, made(t, dir), "01 01:00 a")
			n.stop()
		}
	})
}

// failingStore is a store whose files temporarily cannot be read.
type failingStore struct {
	store.Directory
	down bool
}

func (f *failingStore) Open(ctx context.Context, name string) (store.Content, error) {
	c, err := f.Directory.Open(ctx, name)
	if f.down && err == nil {
		return unreadable{c}, nil
	}
	return c, err
}

type unreadable struct{ store.Content }

func (unreadable) ReadAt([]byte, int64) (int, error) { return 0, context.DeadlineExceeded }

// An unresponsive store must not cause its backups to be removed, or keep a new backup from being made.
func TestUnreadablePlace(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		at := &failingStore{Directory: store.Directory{Path: dir}}
		for _, at.down = range []bool{false, true} {
			n := newNode(t, "a", at, true)
			n.start(t)
			pass(time.Hour)
			n.stop()
		}
		same(t, made(t, dir), "01 00:00 a", "01 01:00 a")
	})
}

// flippingStore is a store that flips a bit in the data it stores, or is full.
type flippingStore struct {
	store.Directory
	flip, full atomic.Bool
}

func (f *flippingStore) Put(ctx context.Context, name string, write func(io.Writer) error,
	check func(io.ReaderAt, int64) error) error {
	d := f.Directory
	if f.full.Load() {
		d.MinFreeBytes = 1 << 62
	}
	return d.Put(ctx, name, func(w io.Writer) error { return write(&bitFlipper{w, f.flip.Load()}) }, check)
}

type bitFlipper struct {
	io.Writer
	flip bool
}

func (f *bitFlipper) Write(p []byte) (int, error) {
	q := slices.Clone(p)
	if f.flip && len(q) > 100 {
		q[50] ^= 1
		f.flip = false
	}
	return f.Writer.Write(q)
}

// A failed backup is reported and retried, and the previous backup is kept however old it is.
func TestFailures(t *testing.T) {
	root := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		at := &flippingStore{Directory: store.Directory{Path: filepath.Join(root, "later")}}
		n := newNode(t, "a", at, true)
		n.start(t)
		pass(90 * time.Second)
		failed := func(why string, overdue time.Duration) {
			t.Helper()
			if s := n.State(); s.Failure != why || s.OverdueSeconds < overdue.Seconds() {
				t.Errorf("%+v, want %s", s, why)
			}
		}
		failed("the backup destination does not exist", 90*time.Second)
		if err := os.Mkdir(at.Path, 0o700); err != nil {
			t.Fatal(err)
		}
		pass(3 * time.Minute)
		same(t, made(t, at.Path), "01 00:03 a")
		if s := n.State(); s.Failure != "" || s.OverdueSeconds != 0 {
			t.Errorf("%+v", s)
		}
		at.flip.Store(true)
		pass(10 * 24 * time.Hour)
		failed("the backup could not be read back", 9*24*time.Hour)
		same(t, made(t, at.Path), "01 00:03 a")
		at.flip.Store(false)
		at.full.Store(true)
		pass(time.Hour)
		failed("no space is left at the backup destination", 9*24*time.Hour)
		at.full.Store(false)
		pass(time.Hour)
		if got := made(t, at.Path); len(got) != 2 || !strings.HasPrefix(got[1], "11 0") {
			t.Errorf("after the repair there is %q", got)
		}
		pass(48 * time.Hour) // Retention resumes once backups have been made for a day.
		if got := made(t, at.Path); len(got) != 3 || !strings.HasPrefix(got[0], "11 0") {
			t.Errorf("two days after the repair there is %q", got)
		}
		n.stop()
	})
}

// A follower that is waiting for the leader's backup stops waiting when it becomes the leader.
func TestNewLeaderDoesNotWaitForItself(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, "a", store.Directory{Path: dir}, false)
		n.start(t)
		pass(time.Minute)
		same(t, made(t, dir))
		n.leads.Store(true)
		pass(checkInterval)
		same(t, made(t, dir), "01 00:01 a")
	})
}
