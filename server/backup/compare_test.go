package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
	"github.com/lockstep-kms/lockstep/server/backup/store/s3test"
)

// site is a cluster whose nodes share one state machine, and whose clock the test drives.
type site struct {
	*testing.T
	first *Keeper
	state *fsm.FSM
	term  uint64
	dir   string
}

func onSite(t *testing.T, test func(*site)) {
	synctest.Test(t, func(t *testing.T) {
		c := &site{T: t, first: keeper(t, "a"), dir: t.TempDir()}
		c.boot(c.first.FSM.View())
		for l := uint32(2); l <= level.Floor; l++ {
			c.put(fsm.KindLevel, fsm.LevelID(l), []byte{0})
		}
		test(c)
	})
}

func (c *site) must(err error) {
	if c.Helper(); err != nil {
		c.Fatal(err)
	}
}

// boot starts the state machine from a snapshot, in a new term.
func (c *site) boot(v *fsm.View) {
	var b strings.Builder
	c.must(v.WriteSnapshot(&b))
	c.state = fsm.New(fsm.Options{})
	c.must(c.state.Restore(io.NopCloser(strings.NewReader(b.String()))))
	c.term++
}

func (c *site) propose(_ context.Context, txn *fsm.Txn) (fsm.Outcome, error) {
	pass(time.Second)
	data, err := fsm.EncodeBatch(time.Now().UnixMilli(), []fsm.Txn{*txn})
	c.must(err)
	return c.state.Apply(&raft.Log{Index: c.state.View().Index() + 1, Term: c.term, Data: data}).([]fsm.Outcome)[0], nil
}

func (c *site) put(kind fsm.Kind, id fsm.ID, body []byte) {
	txn := &fsm.Txn{Event: "test", Based: time.Now().UnixMilli(),
		Writes: []fsm.Write{{Kind: kind, ID: id, Revision: c.state.View().NextRevision(kind, id), Body: body}}}
	rand.Read(txn.ID[:])
	if out, _ := c.propose(c.Context(), txn); out.Status != fsm.Applied {
		c.Fatalf("%+v", out)
	}
}

func (c *site) write(n int) {
	for range n {
		c.put(fsm.KindNode, "*test", []byte{0})
	}
}

// node starts a node. An empty marksFile stands for a new disk.
func (c *site) node(name string, leads bool, marksFile string) *node {
	if marksFile == "" {
		marksFile = filepath.Join(c.TempDir(), "marks")
	}
	n := newNode(c.T, name, store.Directory{Path: c.dir}, leads)
	n.To, n.Confirm = c.dir, func(context.Context) error { return nil }
	n.Keeper = &Keeper{FSM: c.state, Catalog: c.first.Catalog, ClusterID: c.first.ClusterID, Name: name,
		Propose: c.propose, LogNow: func() int64 { return time.Now().UnixMilli() }, MarksFile: marksFile,
		Logger: slog.New(slog.DiscardHandler)}
	return n
}

func (c *site) after(d time.Duration, nodes ...*node) {
	pass(d)
	for _, n := range nodes {
		n.Look(c.Context())
	}
}

func (c *site) days(count int, n *node) {
	for range count {
		c.write(2)
		c.after(24*time.Hour, n)
	}
}

// lose backs up for some days, and reverts the cluster. It returns the last backup and its state.
func (c *site) lose(days int) (string, *fsm.View) {
	image, n := c.state.View(), c.node("a", true, "")
	c.days(days, n)
	lost := c.state.View()
	c.boot(image)
	return n.newest.String(), lost
}

func (c *site) has(file string) bool {
	_, err := os.Stat(filepath.Join(c.dir, file))
	return err == nil
}

func (c *site) ahead(n *node, want string) {
	if c.Helper(); n.State().Ahead != want || want != "" && !c.has(want) {
		c.Fatalf("want %q to be ahead: %+v, files %q", want, n.State(), made(c.T, c.dir))
	}
}

func (c *site) count(want int) {
	if c.Helper(); len(made(c.T, c.dir)) != want {
		c.Fatalf("got %q, want %d", made(c.T, c.dir), want)
	}
}

// unmerged checks what a restore of the node's newest backup would lack.
func (c *site) unmerged(n *node, want ...string) {
	c.Helper()
	files, err := n.Store.List(c.Context())
	c.must(err)
	got, err := Unmerged(c.Context(), n.Store, n.newest.Name, files)
	if err != nil || !slices.EqualFunc(got, want, func(n archive.Name, s string) bool { return n.String() == s }) {
		c.Errorf("got %v, %v; want %q", got, err, want)
	}
}

func TestAheadInALaterEpoch(t *testing.T) {
	onSite(t, func(c *site) {
		image := c.state.View()
		body, _ := cbor.Marshal([]uint64{fsm.NextEpoch(time.Now().UnixMilli(), 0, 1), fsm.FirstEpoch})
		c.put(fsm.KindNode, fsm.FailoverID, body)
		file, lost := c.lose(2)
		c.boot(image)
		n, lagging := c.node("a", true, ""), c.node("b", false, "")
		lagging.Confirm = func(context.Context) error { return errors.New("no leader") }
		c.after(0, lagging, n)
		c.ahead(lagging, "")
		c.ahead(n, file)
		n.Keeper.AfterMerge(c.Context(), lost, true)
		c.ahead(n, "")
		c.boot(lost) // As after a rejoin.
		n = c.node("a", true, n.Keeper.MarksFile)
		c.after(0, n)
		c.ahead(n, "")
	})
}

func TestDamageIsLogged(t *testing.T) {
	onSite(t, func(c *site) {
		var log strings.Builder
		n := c.node("a", true, "")
		c.after(0, n)
		file := n.newest.String()
		c.must(os.Truncate(filepath.Join(c.dir, file), 99))
		for _, n := range []*node{c.node("b", false, ""), c.node("a", true, "")} {
			n.Logger = slog.New(slog.NewTextHandler(&log, nil))
			c.after(relistInterval, n)
			c.after(relistInterval, n)
		}
		if s := log.String(); strings.Count(s, `damaged" file=`+file) != 2 ||
			!strings.Contains(s, `was removed" file=`+file) {
			c.Error(s)
		}
	})
}

func TestFailureEndsWithAnotherNodesBackup(t *testing.T) {
	onSite(t, func(c *site) {
		a, b := c.node("a", false, ""), c.node("b", true, "")
		c.must(os.Remove(c.dir))
		c.after(0, a, b)
		c.must(os.Mkdir(c.dir, 0o700))
		c.after(time.Minute, a, b)
		if c.after(time.Minute, a); a.State().Failure != "" {
			c.Errorf("%+v", a.State())
		}
	})
}

func TestAheadUntilMerged(t *testing.T) {
	onSite(t, func(c *site) {
		file, lost := c.lose(1)
		// The leader is sealed and cannot read the destination. It overtakes the backup, and restarts.
		n := c.node("a", true, "")
		n.may.Store(false)
		n.Store = store.Directory{Path: filepath.Join(c.dir, "missing")}
		c.write(20)
		c.after(time.Second, n)
		c.boot(c.state.View())
		n = c.node("a", true, n.Keeper.MarksFile)
		c.days(6, n)
		c.ahead(n, file)
		other := c.node("b", false, "").Keeper
		other.AfterMerge(c.Context(), lost, false)
		c.days(1, n)
		c.ahead(n, file)
		other.AfterMerge(c.Context(), lost, true)
		c.ahead(n, "")
		c.after(relistInterval, n)
		c.after(time.Hour)
		c.days(1, n)
		_, replicated := c.state.View().Get(fsm.KindRestore, marksID)
		if c.has(file) || !replicated {
			c.Errorf("kept %v, replicated %v", c.has(file), replicated)
		}
	})
}

func TestAheadOnANodeThatReturnsLate(t *testing.T) {
	onSite(t, func(c *site) {
		file, _ := c.lose(1)
		leader := c.node("b", true, "")
		leader.Store = store.Directory{Path: c.TempDir()}
		c.days(9, leader)
		c.boot(c.state.View())
		n := c.node("a", false, "")
		c.after(0, n)
		c.ahead(n, file)
	})
}

func TestAheadNeedsAConfirmedIndex(t *testing.T) {
	onSite(t, func(c *site) {
		file, _ := c.lose(1)
		n := c.node("a", false, "")
		n.Confirm = func(context.Context) error { return errors.New("still applying the log") }
		c.after(0, n)
		c.ahead(n, "")
		n = c.node("a", false, "")
		c.after(0, n)
		c.ahead(n, file)
	})
}

func TestAheadOfTwoLostHistories(t *testing.T) {
	onSite(t, func(c *site) {
		first, firstState := c.lose(2)
		second, secondState := c.lose(3)
		n := c.node("a", true, "")
		c.days(1, n)
		c.ahead(n, second)
		c.unmerged(n, second, first)
		n.Keeper.AfterMerge(c.Context(), secondState, true)
		c.ahead(n, first)
		n.Keeper.AfterMerge(c.Context(), firstState, true)
		c.ahead(n, "")
		c.days(1, n)
		c.unmerged(n)
	})
}

func TestNothingIsAheadAfterASetBack(t *testing.T) {
	onSite(t, func(c *site) {
		n := c.node("a", true, "")
		jump := time.Now().Add(1000 * time.Hour).UnixMilli()
		c.state.Apply(&raft.Log{Index: c.state.View().Index() + 1, Data: fsm.EncodeDropTombstones(jump)})
		_, err := c.propose(c.Context(), &fsm.Txn{ID: fsm.TxnID{9}, Event: "test", Based: jump,
			Writes: []fsm.Write{{Kind: fsm.KindRestore, ID: fsm.SetBackID, Revision: 99, Body: []byte{0}}}})
		c.must(err)
		c.days(3, n)
		c.ahead(n, "")
		c.unmerged(n)
	})
}

func TestExtraBackups(t *testing.T) {
	onSite(t, func(c *site) {
		n := c.node("a", true, "")
		c.after(0, n)
		config, err := archive.SealConfig(c.state.View())
		c.must(err)
		config.SetID[0]++
		body, err := config.Encode()
		c.must(err)
		old, _ := c.state.View().Get(fsm.KindSealConfig, seal.RecordID)
		c.put(fsm.KindSealConfig, seal.RecordID, body)
		if own := n.newest.Name; !n.State().OldShares || !n.needsExtra(own, true) {
			c.Errorf("after a rekey: %+v", n.State())
		}
		c.put(fsm.KindSealConfig, seal.RecordID, old.Body)
		for i := range 3 { // Each time, another leader takes over before the backup.
			c.write(1)
			n.Keeper.AfterMerge(c.Context(), c.state.View(), false)
			n = c.node("b", true, "")
			n.Retain = time.Hour
			c.after(2*time.Hour, n)
			c.after(time.Hour, n)
			c.count(2 + i)
		}
	})
}

func TestGoneBackup(t *testing.T) {
	onSite(t, func(c *site) {
		a, b := c.node("a", true, ""), c.node("b", false, "")
		c.after(0, a, b)
		c.must(os.RemoveAll(c.dir))
		c.after(10*time.Minute, a, b)
		if s := a.State(); s.Made != nil || !s.Gone || s.Trouble == "" || s.Failure != "" {
			c.Errorf("without the directory: %+v", s)
		}
		c.must(os.Mkdir(c.dir, 0o700))
		c.after(time.Minute, a, b)
		if s := a.State(); s.Made == nil || s.Gone || s.Trouble != "" {
			c.Fatalf("with the directory: %+v", s)
		}
		c.must(os.Remove(filepath.Join(c.dir, a.newest.String())))
		for range 20 {
			c.after(10*time.Minute, a, b)
			if s := b.State(); s.Made != nil || !s.Gone || s.OverdueSeconds != 0 {
				c.Fatalf("after the second loss: %+v", s)
			}
		}
		c.days(1, a)
		c.count(1)
	})
}

func TestUnreadManifestsAreKept(t *testing.T) {
	onSite(t, func(c *site) {
		c.days(3, c.node("b", true, ""))
		n := c.node("a", true, "")
		n.Retain = time.Hour
		n.Store = &failingStore{Directory: store.Directory{Path: c.dir}, down: true}
		c.days(1, n)
		if c.count(4); n.State().Trouble == "" {
			c.Errorf("%+v", n.State())
		}
	})
}

type slowStore struct{ store.Directory }

func (s slowStore) Open(ctx context.Context, name string) (store.Content, error) {
	pass(manifestTime / 2)
	return s.Directory.Open(ctx, name)
}

func TestManifestsBeyondTheTimeLimitAreReported(t *testing.T) {
	onSite(t, func(c *site) {
		c.days(3, c.node("b", true, ""))
		n := c.node("a", true, "")
		n.Store = slowStore{store.Directory{Path: c.dir}}
		for _, want := range []string{errNotReadYet.Error(), ""} {
			if c.after(minRetryDelay, n); n.State().Trouble != want {
				c.Errorf("want %q: %+v", want, n.State())
			}
		}
	})
}

func failToPropose(context.Context, *fsm.Txn) (fsm.Outcome, error) {
	return fsm.Outcome{}, errors.New("no leader")
}

func TestMergeSurvivesAFailedMark(t *testing.T) {
	onSite(t, func(c *site) {
		file, lost := c.lose(1)
		n := c.node("a", true, "")
		c.days(1, n)
		c.write(1)
		n.Keeper.Propose = failToPropose
		n.Keeper.AfterMerge(c.Context(), lost, true)
		n.Keeper.Propose = c.propose
		c.after(checkInterval, n)
		c.ahead(n, "")
		c.count(3)
		m, err := ReadManifest(c.Context(), n.Store, file)
		c.must(err)
		merges, err := ReadMerges(c.Context(), n.Store, n.newest.String())
		if err != nil || !merges.Has(m) {
			c.Errorf("the extra backup records %v: %v", merges, err)
		}
	})
}

func TestLostMergeCausesNoBackups(t *testing.T) {
	onSite(t, func(c *site) {
		image, n := c.state.View(), c.node("a", true, "")
		c.write(9)
		n.Keeper.Propose = failToPropose // Only the node's own file records the merge.
		n.Keeper.AfterMerge(c.Context(), image, false)
		c.boot(image)
		n = c.node("a", true, n.Keeper.MarksFile)
		c.after(0, n)
		c.after(relistInterval, n)
		c.count(1)
	})
}

func TestDamagedMarksStopRetentionUntilDeleted(t *testing.T) {
	onSite(t, func(c *site) {
		n := c.node("a", true, "")
		c.must(os.WriteFile(n.Keeper.MarksFile, []byte("?"), 0o600))
		c.days(6, n)
		c.count(6)
		c.must(os.Remove(n.Keeper.MarksFile))
		if c.days(1, n); len(made(c.T, c.dir)) > 4 || n.State().Trouble != "" {
			c.Errorf("%q, %+v", made(c.T, c.dir), n.State())
		}
	})
}

func TestAheadInABucket(t *testing.T) {
	service, k := s3test.Start(t), keeper(t, "b")
	bucket, err := store.At(store.Scheme+s3test.Bucket+"/backups", service.Getenv)
	if err != nil {
		t.Fatal(err)
	}
	lost, n := newNode(t, "b", bucket, true), newNode(t, "a", bucket, true)
	k.FSM.Apply(&raft.Log{Index: 9, Data: fsm.EncodeDropTombstones(2)})
	lost.Keeper, n.Confirm = k, func(context.Context) error { return nil }
	lost.Look(t.Context())
	n.Look(t.Context())
	if s := n.State(); s.Ahead != lost.newest.String() || s.Made == nil || s.Trouble != "" || s.Destination != "" {
		t.Errorf("%+v", s)
	}
}

func FuzzMarks(f *testing.F) {
	f.Add(marks{Ahead: []span{spanOf(1, 2, 3)}}.encode())
	f.Fuzz(func(t *testing.T, body []byte) {
		m, _ := decodeMarks(body)
		m = m.with(m)
		if body = m.encode(); len(body) > fsm.MaxBody || !slices.Equal(body, m.with(m).encode()) {
			t.Errorf("the marks are too large or do not converge: %+v", m)
		}
	})
}

func TestBackupsWaitForADiscardedKeyring(t *testing.T) {
	for _, dropped := range []bool{true, false} {
		onSite(t, func(c *site) {
			discard := func(d fsm.Discard) { c.put(fsm.KindRestore, fsm.DiscardID, c.state.View().PutDiscard(d).Body) }
			discard(fsm.Discard{Term: 2})
			n := c.node("a", true, "")
			c.after(58*time.Minute, n)
			c.count(0)
			if _, err := n.Keeper.SaveSnapshot(c.Context()); err == nil {
				c.Error("a manual backup does not wait")
			}
			if err := n.save(c.Context(), archive.Name{}); !errors.Is(err, errDiscarding) {
				c.Errorf("a backup that was already due: %v", err)
			}
			if checkRestoreAllowed(c.state.View()) == nil {
				c.Error("a restore does not wait")
			}
			if dropped {
				discard(fsm.Discard{Term: 2, Dropped: time.Now().UnixMilli()})
			} else {
				pass(2 * time.Minute)
			}
			c.after(0, n)
			c.count(1)
			_, err := n.Keeper.SaveSnapshot(c.Context())
			c.must(err)
		})
	}
}
