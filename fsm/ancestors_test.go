package fsm

import (
	"bytes"
	"testing"
)

// step applies a write a second later. The result must survive a snapshot, and a lagging node must accept it.
func (n *node) step(w Write) {
	n.t.Helper()
	before := n.View()
	n.now += 1000
	w.Revision = before.NextRevision(w.Kind, w.ID)
	n.commit(Applied, txn(int(n.index), w))
	checkInvariants(n.t, n.View())
	if err := restore(New(Options{}), persist(n.t, n.FSM)); err != nil {
		n.t.Fatalf("%v", err)
	}
	if err := n.View().Continues(before); err != nil {
		n.t.Fatalf("%v", err)
	}
}

func versionOf(kind Kind, body string) Write {
	return Write{Kind: kind, ID: "r", Term: 1, Body: []byte(body)}
}

func (n *node) nextEpoch() uint64 { return NextEpoch(n.now, 1, n.View().Epoch()) }

func failedOverWith(t *testing.T, level uint32, writes ...Write) *node {
	n := newNode(t)
	n.step(levelWrite(level, 1))
	for _, w := range writes {
		n.step(w)
	}
	n.step(n.View().PutFailover(n.nextEpoch()))
	return n
}

func (n *node) wantAncestor(kind Kind, epoch uint64, body string) {
	n.t.Helper()
	if r, _ := n.View().Ancestor(Ref{kind, "r"}, epoch); string(r.Body) != body {
		n.t.Fatalf("the ancestor is %q, want %q", r.Body, body)
	}
}

func TestAncestorsOfEachEpoch(t *testing.T) {
	n := failedOverWith(t, AncestorLevel, versionOf(KindKey, "first"))
	second := n.View().Epoch()
	n.step(versionOf(KindKey, "interim"))
	n.step(versionOf(KindKey, "second"))
	n.BeginEpoch(n.nextEpoch())
	n.step(drop(versionOf(KindKey, "deleted")))
	n.wantAncestor(KindKey, FirstEpoch, "first")
	n.wantAncestor(KindKey, second, "second")

	n.now -= 3_600_000 // The restore also sets the time back.
	restored := newNode(t)
	restored.now = n.now
	restored.step(levelWrite(AncestorLevel, 1))
	restored.commit(Applied, restored.switchTxn(restored.stage(StageID{1}, persist(t, n.FSM))))
	reloaded(t, restored).wantAncestor(KindKey, FirstEpoch, "first")
	restored.step(restored.View().DropAncestors())
}

func TestAncestorsAreDropped(t *testing.T) {
	n := failedOverWith(t, AncestorLevel, versionOf(KindKey, "first"), versionOf(KindAlias, "first"))
	second := n.View().Epoch()
	n.step(versionOf(KindKey, "second"))
	n.step(n.View().DropAncestors())
	n.step(versionOf(KindAlias, "second"))
	if bytes.Contains(persist(t, n.FSM), []byte("first")) {
		t.Error("an ancestor remains")
	}
	n.BeginEpoch(n.nextEpoch())
	n.step(versionOf(KindKey, "third"))
	n.wantAncestor(KindKey, FirstEpoch, "")
	n.wantAncestor(KindKey, second, "second")
}

func TestAncestorsKeepNothingDestroyed(t *testing.T) {
	for _, kind := range Kinds() {
		if kind.Irreplaceable() {
			n := failedOverWith(t, AncestorLevel, versionOf(kind, "value"))
			n.step(versionOf(kind, "value again"))
			n.step(drop(versionOf(kind, "erased")))
			if bytes.Contains(persist(t, n.FSM), []byte("value")) {
				t.Errorf("a destroyed %v remains", kind)
			}
		}
	}
}

func TestAncestorsOfRetiredTerms(t *testing.T) {
	rekeyed := Write{Kind: KindAlias, ID: "r", Term: 2, Body: []byte("new term")}
	n := failedOverWith(t, AncestorLevel, versionOf(KindKey, "old term"), rekeyed)
	n.step(rekeyed)
	rekeyed.Kind = KindKey
	n.step(rekeyed)
	n.step(Write{Kind: KindOldestTerm, ID: OldestTermID, Body: OldestTerm(2)})
	n.wantAncestor(KindKey, FirstEpoch, bareBody)
	n.wantAncestor(KindAlias, FirstEpoch, "new term")
}

func TestAncestorLevelTakenAfterFailover(t *testing.T) {
	n := failedOverWith(t, AncestorLevel-1, versionOf(KindKey, "first"))
	lost := Record{Revision: 3, Stamp: n.now}
	n.step(versionOf(KindKey, "second"))
	if v := n.View(); v.Count(KindAncestor) > 0 || v.Floor(KindAncestor)+v.Floor(KindOpenItem) > 0 {
		t.Error("the state differs from that of release 4")
	}
	n.step(levelWrite(AncestorLevel, 1))
	n.step(versionOf(KindOpenItem, "item"))
	if lineage := n.View().Lineage(newNode(t).View()); lineage.Includes("r", lost) {
		t.Error("a record of a new kind makes a lost write look like part of this history")
	}
}
