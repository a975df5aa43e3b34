package consensus

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
)

const recordSize = 10_000

// put writes a record of recordSize bytes and returns its log index.
func (a *singleNode) put(id int) uint64 {
	a.t.Helper()
	return a.commit(fsm.Write{Kind: fsm.KindKey, ID: fsm.ID(fmt.Sprint(id)), Term: 1, Body: make([]byte, recordSize)})
}

func (a *singleNode) commit(w fsm.Write) uint64 {
	a.t.Helper()
	w.Revision = a.LastIndex() + 1
	txn := fsm.Txn{Event: "test", Based: time.Now().UnixMilli(), Writes: []fsm.Write{w}}
	rand.Read(txn.ID[:])
	data, err := fsm.EncodeBatch(txn.Based, []fsm.Txn{txn})
	if err != nil {
		a.t.Fatal(err)
	}
	f := a.Apply(data, 0)
	if err := f.Error(); err != nil {
		a.t.Fatal(err)
	}
	return f.Index()
}

// saveAfter writes the given number of records and takes a snapshot.
func (a *singleNode) saveAfter(records int) *raft.SnapshotMeta {
	a.t.Helper()
	for id := range records {
		a.put(id)
	}
	if err := a.Snapshot().Error(); err != nil {
		a.t.Fatal(err)
	}
	return a.newest()
}

func (a *singleNode) newest() *raft.SnapshotMeta {
	if kept, _ := a.snapshots.List(); len(kept) > 0 {
		return kept[0]
	}
	return &raft.SnapshotMeta{}
}

// savesAfter checks that the node takes its next automatic snapshot after exactly the given number of records.
func (a *singleNode) savesAfter(records int) {
	a.t.Helper()
	before := a.newest().Index
	for i := 1; i < records; i++ {
		if a.put(0); a.backlog.due() || a.newest().Index != before {
			a.t.Fatalf("a snapshot is due after %d records, want %d", i, records)
		}
	}
	a.savesAt(a.put(0))
}

func (a *singleNode) savesAt(index uint64) {
	a.t.Helper()
	a.until("it takes a snapshot", func() bool { return a.newest().Index == index && !a.backlog.due() })
}

func snapshotEvery(records int64) func(*Config) {
	return func(c *Config) { c.SnapshotBytes = records * recordSize }
}

func TestSnapshotIsDueByBytes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	a := startAlone(t, dir, snapshotEvery(3))
	a.savesAfter(3)
	a.savesAfter(3)
	a.put(0)
	a.stop()
	startAlone(t, dir, snapshotEvery(3)).savesAfter(2) // Entries replayed after the restart count too.
}

func TestSmallEntriesCountForMore(t *testing.T) {
	t.Parallel()
	a := startAlone(t, t.TempDir(), func(c *Config) { c.SnapshotBytes = 10 * entryOverhead })
	for range 10 {
		a.commit(fsm.Write{Kind: fsm.KindKey, ID: "k", Term: 1, Body: []byte{0}})
	}
	a.until("it takes a snapshot", func() bool { return a.newest().Index > 0 })
}

func TestLargeStateIsSavedLessOften(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	a := startAlone(t, dir)
	a.saveAfter(5*snapshotSizeDivisor - 2)
	a.stop()
	a = startAlone(t, dir, snapshotEvery(1))
	a.savesAfter(5)
	a.savesAfter(5)
}

func TestSnapshotFollowsARestore(t *testing.T) {
	t.Parallel()
	a := startAlone(t, t.TempDir(), snapshotEvery(1))
	a.savesAfter(1)
	var backup bytes.Buffer
	if err := a.fsm.View().WriteSnapshot(&backup); err != nil {
		t.Fatal(err)
	}
	to := fsm.Switch{Epoch: 2, Parts: 1, Hash: sha256.Sum256(backup.Bytes())}
	a.commit(fsm.Write{Kind: fsm.KindStaged, ID: to.Stage.PartID(0), Body: backup.Bytes()})
	a.savesAt(a.commit(fsm.Write{Kind: fsm.KindRestore, ID: fsm.SwitchID, Body: to.Encode()}))
}

func TestUploadedBackupCountsWhenItIsDropped(t *testing.T) {
	t.Parallel()
	a := startAlone(t, t.TempDir(), snapshotEvery(1))
	part := fsm.Write{Kind: fsm.KindStaged, ID: "part", Body: make([]byte, 3*recordSize)}
	if a.commit(part); a.backlog.due() || a.newest().Index != 0 {
		t.Fatal("an upload causes a snapshot")
	}
	a.savesAt(a.commit(part)) // The part that was overwritten is only in the log.
	part.Delete, part.Body = true, []byte{0}
	a.savesAt(a.commit(part))
}

func TestRefusedSnapshotIsTriedAgain(t *testing.T) {
	t.Parallel()
	var refusals atomic.Int32
	a := startAlone(t, t.TempDir(), snapshotEvery(1), func(c *Config) {
		c.Raft.SnapshotInterval = 5 * time.Millisecond
		c.Quarantined = func() string {
			if refusals.Add(-1) >= 0 {
				return "it differs"
			}
			return ""
		}
	})
	refusals.Store(3)
	a.savesAfter(1)
}

func TestLogIsKeptByBytes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	a := startAlone(t, dir, func(c *Config) { c.TrailingBytes = 4.5 * recordSize })
	beginsAt := func(want uint64) {
		t.Helper()
		if first, err := a.store.FirstIndex(); first != want || err != nil {
			t.Fatalf("the log begins at %d (%v), want %d", first, err, want)
		}
	}
	a.saveAfter(3)
	beginsAt(1)
	a.saveAfter(3)
	older := a.saveAfter(2)
	beginsAt(older.Index - 4)

	// The older snapshot stays usable, however much has been written since.
	newest := a.saveAfter(10)
	beginsAt(older.Index)
	want := a.fsm.View().Digest()
	a.stop()
	if err := os.Truncate(filepath.Join(dir, "raft", "snapshots", newest.ID+".snap"), newest.Size/2); err != nil {
		t.Fatal(err)
	}
	a = startAlone(t, dir)
	a.until("it has its state again", func() bool { return a.fsm.View().Digest() == want })
}

// Only entries from before the node's start or the last election are read to find their size.
func TestLogIsCutWithoutBeingRead(t *testing.T) {
	t.Parallel()
	dir, trailing := t.TempDir(), func(c *Config) { c.TrailingBytes = 40.5 * (recordSize + entryOverhead) }
	a := startAlone(t, dir, trailing)
	a.saveAfter(50)
	a.stop()
	a = startAlone(t, dir, trailing)
	for _, want := range []struct{ leastRead, mostRead int64 }{{10, 20}, {0, 0}} {
		for id := range 30 {
			a.put(id)
		}
		before := a.reads.Load()
		newest := a.saveAfter(0)
		read := a.reads.Load() - before
		first, err := a.store.FirstIndex()
		if kept := newest.Index - first; read < want.leastRead || read > want.mostRead || kept < 40 || kept > 42 || err != nil {
			t.Errorf("%d entries were read and %d kept (%v), want %+v and 40 beside those without a command", read, kept, err, want)
		}
	}
}

func TestSizesAreOfTheLastEntries(t *testing.T) {
	var s entrySizes
	add := func(index uint64) { s.add(&raft.Log{Index: index, Data: make([]byte, index%7)}) }
	for index := range uint64(sizesKept + 10) {
		add(index + 1)
	}
	taken := s
	add(sizesKept + 11)
	add(sizesKept + 20)
	for index, want := range map[uint64]bool{10: false, 11: true, sizesKept + 10: true, sizesKept + 11: false} {
		if bytes, known := taken.sizeAt(index); known != want || known && bytes != int(index%7)+entryOverhead {
			t.Errorf("entry %d: %d bytes, %v", index, bytes, known)
		}
		if _, known := s.sizeAt(index); known {
			t.Errorf("entry %d is known across a gap", index)
		}
	}
}

// A leader's snapshot is installed while this node is writing an older snapshot of its own, which Raft then mistakes
// for the newest.
func TestOwnSnapshotThatWasOvertaken(t *testing.T) {
	t.Parallel()
	a := startAlone(t, t.TempDir())
	a.saveAfter(1)
	installed := a.put(2)
	state, err := a.fsm.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	sink, err := a.snapshots.Create(raft.SnapshotVersionMax, installed, a.CurrentTerm(),
		a.GetConfiguration().Configuration(), 1, a.netTransport)
	if err == nil {
		err = state.Persist(sink)
	}
	if err != nil {
		t.Fatal(err)
	}
	(&ownSnapshot{FSMSnapshot: state, n: a.Node, durable: true}).Release()
	a.until("it sends a snapshot that its log goes on from", func() bool { return a.sends() >= installed })
}
