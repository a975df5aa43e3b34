package fsm

import (
	"bytes"
	"fmt"
	"io"
	"runtime"
	"slices"
	"testing"
)

const (
	largeBody   = 32_000
	largeBodies = 500
)

// largeState returns a node with large records, whose bodies depend on the seed.
func largeState(t *testing.T, seed int) *node {
	n := newNode(t)
	n.commit(Applied, txn(1, levelWrite(NewestLevel, 1)))
	for i := range largeBodies {
		w := key(ID(fmt.Sprint(i)), 5)
		w.Body = fmt.Appendf(nil, "%*d", largeBody, seed+i)
		n.commit(Applied, Txn{ID: TxnID{7, byte(i >> 8), byte(i)}, Event: "made", Writes: []Write{w}})
	}
	return n
}

func liveHeap() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

func wantNoCopy(t *testing.T, what string, before int) {
	t.Helper()
	if got, most := liveHeap()-before, largeBody*largeBodies/4; got > most {
		t.Errorf("%s took %d bytes, want at most %d", what, got, most)
	}
}

func TestRestoreHoldsTheBackupOnce(t *testing.T) {
	backup := persist(t, largeState(t, 0).FSM)
	n := newNode(t)
	n.commit(Applied, txn(1, levelWrite(NewestLevel, 1)))
	w := n.stageInParts(StageID{1}, backup, 128_000)
	staged := n.View()
	want := persist(t, n.FSM)
	before := liveHeap()

	drill := New(Options{})
	if err := drill.RestoreStaged(staged.OpenStaged(w.Stage, w.Parts), staged, w.Stage); err != nil {
		t.Fatal(err)
	}
	wantNoCopy(t, "a drill", before)
	runtime.KeepAlive(drill)

	n.commit(Applied, n.switchTxn(w))
	wantNoCopy(t, "a restore", before)
	runtime.KeepAlive(n)

	var got bytes.Buffer
	if err := staged.WriteSnapshot(&got); err != nil || !bytes.Equal(got.Bytes(), want) {
		t.Errorf("the earlier view gives another snapshot (%v), want it unchanged", err)
	}
}

func TestPartsKeepTheirContent(t *testing.T) {
	backup := persist(t, largeState(t, 0).FSM)
	damaged := slices.Clone(backup)
	damaged[len(damaged)/2]++

	n := newNode(t)
	n.commit(Applied, txn(1, levelWrite(NewestLevel, 1)))
	w := n.stageInParts(StageID{1}, backup, 31_999)
	for name, read := range map[string][]byte{"another": persist(t, largeState(t, 1).FSM), "a damaged": damaged} {
		_ = New(Options{}).RestoreStaged(bytes.NewReader(read), n.View(), w.Stage)
		got, err := io.ReadAll(n.View().OpenStaged(w.Stage, w.Parts))
		if err != nil || !bytes.Equal(got, backup) {
			t.Errorf("after %s snapshot, the parts differ (%v), want them unchanged", name, err)
		}
	}
}

func TestOutlineComparesBodiesWithoutKeepingThem(t *testing.T) {
	same, other := largeState(t, 0), largeState(t, 1)
	snapshot := persist(t, same.FSM)
	before := liveHeap()

	outline, err := ReadOutline(bytes.NewReader(snapshot), other.View())
	if err != nil {
		t.Fatal(err)
	}
	wantNoCopy(t, "an outline", before)
	runtime.KeepAlive(snapshot)

	if err := outline.Continues(same.View()); err != nil {
		t.Errorf("the same bodies: got %v, want no error", err)
	}
	if outline.Continues(other.View()) == nil {
		t.Error("other bodies at the same revisions: got no error, want one")
	}
}

func TestSizeIsThatOfABackup(t *testing.T) {
	n := largeState(t, 0)
	for i := range 100 {
		n.commit(Applied, Txn{ID: TxnID{6, byte(i)}, Event: "gone", Writes: []Write{drop(key(ID(fmt.Sprint(i)), 6))}})
	}
	backup := persist(t, n.FSM)
	n.stageInParts(StageID{1}, backup, 128_000)

	if got, want := n.View().Size().Bytes, int64(len(backup)); got < want*99/100 || got > want*101/100 {
		t.Errorf("got %d bytes, want about %d", got, want)
	}
}

func TestDeletedPartsAreFreed(t *testing.T) {
	n := newNode(t)
	n.commit(Applied, txn(1, levelWrite(NewestLevel, 1)))
	before := liveHeap()

	for stage := range byte(8) {
		for _, body := range [][]byte{make([]byte, largeBody), {0}} {
			for i := range uint32(largeBodies) {
				id := StageID{stage * 77}.PartID(i)
				w := Write{Kind: KindStaged, ID: id, Revision: n.index + 1, Body: body, Delete: len(body) == 1}
				n.commit(Applied, Txn{ID: TxnID{5, byte(n.index >> 8), byte(n.index)}, Event: "e", Writes: []Write{w}})
			}
		}
	}

	n.log = nil
	wantNoCopy(t, "deleted parts", before)
	runtime.KeepAlive(n)
}
