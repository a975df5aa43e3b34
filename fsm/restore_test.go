package fsm

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"strings"
	"testing"
)

// stage stores a snapshot in the state in parts, and returns the Switch that activates it.
func (n *node) stage(id StageID, snapshot []byte) Switch { return n.stageInParts(id, snapshot, 100) }

func (n *node) stageInParts(id StageID, snapshot []byte, size int) Switch {
	n.t.Helper()
	v, err := VerifySnapshot(bytes.NewReader(snapshot))
	if err != nil {
		n.t.Fatalf("%v", err)
	}
	w := Switch{Epoch: NextEpoch(n.now, 7, n.View().Epoch(), v.Epoch), Stage: id, Hash: sha256.Sum256(snapshot)}
	for len(snapshot) > 0 {
		part := snapshot[:min(len(snapshot), size)]
		snapshot = snapshot[len(part):]
		ref := id.PartID(w.Parts)
		n.commit(Applied, Txn{ID: TxnID{9, byte(n.index >> 8), byte(n.index)}, Event: "restore.staged", Writes: []Write{
			{Kind: KindStaged, ID: ref, Revision: n.View().NextRevision(KindStaged, ref), Body: part}}})
		w.Parts++
	}
	return w
}

func (n *node) switchTxn(w Switch) Txn {
	return Txn{ID: TxnID{8, byte(n.index >> 8), byte(n.index)}, Event: "cluster.restored", Writes: []Write{
		{Kind: KindRestore, ID: SwitchID, Revision: n.View().NextRevision(KindRestore, SwitchID), Body: w.Encode()}}}
}

// member returns a write of a node record.
func member(name ID, body string, revision uint64) Write {
	return Write{Kind: KindNode, ID: name, Revision: revision, Body: []byte(body)}
}

func TestEpochsAreCounted(t *testing.T) {
	for level, want := range map[uint32]uint64{EpochCountLevel - 1: 0, EpochCountLevel: 2} {
		recovered := newNode(t)
		recovered.commit(Applied, txn(1, levelWrite(level, 1)))
		recovered.BeginEpoch(NextEpoch(recovered.now, 1, FirstEpoch))
		n := newNode(t)
		n.commit(Applied, txn(1, levelWrite(level, 1)))
		n.commit(Applied, n.switchTxn(n.stage(StageID{1}, persist(t, recovered.FSM))))
		if count, _ := n.View().EpochCount(); count != want {
			t.Errorf("at level %d, a recovery and a restore into new nodes count as %d", level, count)
		}
	}
}

func TestRestoreThroughTheLog(t *testing.T) {
	old := newNode(t)
	old.commit(Applied, txn(1, levelWrite(NewestLevel, 1), key("kept", 5, scopeID(1)),
		key("changed later", 6, scopeID(1), scopeID(2)), member("a", "old", 5)))
	old.commit(Applied, txn(2, Write{Kind: KindAuditAnchor, ID: "a", Revision: 5, Term: 1, Body: []byte("head")}, drop(key("gone", 7))))
	backup := persist(t, old.FSM)

	n := newNode(t)
	n.commit(Applied, txn(1, levelWrite(NewestLevel, 1), member("a", "new", 2), member("b", "new", 3)))
	n.commit(Applied, txn(2, key("changed later", 900, scopeID(3)), key("made since", 901)))
	before := n.View()
	w := n.stage(StageID{1}, backup)
	if w.Parts < 2 {
		t.Fatalf("%d parts", w.Parts)
	}
	feed := n.Subscribe(0)
	defer feed.Close()
	if _, err := feed.Next(t.Context()); err != nil {
		t.Fatal(err)
	}
	restore := n.switchTxn(w)
	n.commit(Applied, restore)
	v := n.View()
	checkInvariants(t, v)

	if b, err := feed.Next(t.Context()); err != nil || !b.Reset {
		t.Errorf("subscribers are not told to begin anew: %+v, %v", b, err)
	}
	if v.Epoch() <= before.Epoch() || v.Epoch() <= old.View().Epoch() || v.Index() != n.index {
		t.Errorf("epoch %d at index %d", v.Epoch(), v.Index())
	}
	for id, want := range map[ID]bool{"kept": true, "changed later": true, "made since": false, "gone": false} {
		if _, live := v.Get(KindKey, id); live != want {
			t.Errorf("key %q is live: %v", id, live)
		}
	}
	if r, _ := v.Get(KindKey, "changed later"); r.Revision != 6 || string(r.Body) != "sealed changed later" {
		t.Errorf("%+v", r)
	}
	if r, _ := v.Get(KindNode, "a"); string(r.Body) != "new" || v.Count(KindNode) != 4 {
		t.Errorf("nodes are restored: %q", r.Body)
	}
	if v.Count(KindStaged) != 0 || v.Count(KindAuditAnchor) != 1 || v.Level() != NewestLevel {
		t.Errorf("%d parts, %d heads, level %d", v.Count(KindStaged), v.Count(KindAuditAnchor), v.Level())
	}
	if revision, members := v.Scope(scopeID(1)); revision != v.Index() || members != 2 {
		t.Errorf("scope at %d with %d members", revision, members)
	}
	if _, members := v.Scope(scopeID(3)); members != 0 {
		t.Error("a scope of the state before is there")
	}
	if got, revision := v.Restored(); got != w || revision == 0 {
		t.Errorf("%+v at %d", got, revision)
	}

	// A revision that the original cluster may have written since the backup is never reused with different content.
	if next := v.NextRevision(KindKey, "changed later"); next <= w.Epoch {
		t.Errorf("revisions go on at %d", next)
	}
	n.commit(Stale, txn(50, key("changed later", 901)))
	n.commit(Applied, txn(51, key("changed later", v.NextRevision(KindKey, "changed later"))))

	n.commit(Repeated, restore) // The outcome was lost, so the restore is proposed again.

	// Replaying the log gives every node the same state, and so does installing a snapshot.
	replayed := newNode(t)
	replayed.ApplyBatch(n.log)
	sameState(t, n.View(), replayed.View())
	installed := newNode(t)
	mustRestore(t, installed.FSM, persist(t, n.FSM))
	sameState(t, n.View(), installed.View())
	if err := n.View().Continues(before); err != nil {
		t.Errorf("a node that was away takes it for a lost state: %v", err)
	}
	if n.View().Began() != before.Began() {
		t.Error("a restore of a cluster begins another log")
	}
	if before.Continues(n.View()) == nil {
		t.Error("the state before the restore is taken for a later one")
	}

	// A second restore continues with revisions above those of the first.
	second := n.stage(StageID{2}, backup)
	floor := n.View().Floor(KindKey)
	n.commit(Applied, n.switchTxn(second))
	checkInvariants(t, n.View())
	if n.View().Floor(KindKey) <= floor || second.Epoch <= w.Epoch {
		t.Errorf("floor %d after %d, epoch %d after %d", n.View().Floor(KindKey), floor, second.Epoch, w.Epoch)
	}
}

// TestLogOfAnotherEpoch covers a backup restored into a cluster without keys, and a node recovered on its own. Both
// start a new log, which nodes of the old log must not apply.
func TestLogOfAnotherEpoch(t *testing.T) {
	old := newNode(t)
	old.commit(Applied, txn(1, levelWrite(NewestLevel, 1), key("a", 5)))
	backup := persist(t, old.FSM)
	old.commit(Applied, txn(2, key("b", 6)))

	restored := newNode(t)
	restored.commit(Applied, txn(1, levelWrite(NewestLevel, 1), member("n", "new", 2)))
	w := restored.stage(StageID{1}, backup)
	joining := restored.View()
	restored.commit(Applied, restored.switchTxn(w))
	recovered := newNode(t)
	mustRestore(t, recovered.FSM, backup)
	recovered.index, recovered.now = recovered.View().Index(), old.now
	recovered.BeginEpoch(w.Epoch + 1)

	for name, n := range map[string]*node{"restored": restored, "recovered": recovered} {
		checkInvariants(t, n.View())
		began := n.View().Began()
		if began != n.View().Epoch() || began <= old.View().Began() {
			t.Errorf("%s: the log began in %d, its state is of %d", name, began, n.View().Epoch())
		}
		if n.View().Continues(old.View()) == nil {
			t.Errorf("%s: it takes the place of a state that has more", name)
		}
		if next := n.View().NextRevision(KindKey, "b"); next <= began {
			t.Errorf("%s: revisions go on at %d", name, next)
		}
		again := n.stage(StageID{2}, backup)
		n.commit(Applied, n.switchTxn(again))
		if v := n.View(); v.Began() != began || v.Epoch() != again.Epoch {
			t.Errorf("%s: after a restore into it the log began in %d, not %d", name, v.Began(), began)
		}
		installed := newNode(t)
		mustRestore(t, installed.FSM, persist(t, n.FSM))
		sameState(t, n.View(), installed.View())
	}
	if err := restored.View().Continues(joining); err != nil {
		t.Errorf("a node that was about to be restored, too: %v", err)
	}
}

// TestRecoveredStateOfTheFirstLevel checks that release 1 can read the state of a recovered cluster that has not taken
// a level.
func TestRecoveredStateOfTheFirstLevel(t *testing.T) {
	n := newNode(t)
	n.commit(Applied, txn(1, key("a", 5)))
	n.BeginEpoch(NextEpoch(start, 0, 1))
	checkInvariants(t, n.View())
	if last := len(n.View().t.floors) - 1; n.View().Floor(KindAuditAnchor) == 0 || n.View().t.floors[last] != 0 || n.View().Floor(KindRekey) != 0 {
		t.Errorf("floors %v", n.View().t.floors)
	}
}

func TestSwitchesThatAreRefused(t *testing.T) {
	source := newNode(t)
	source.commit(Applied, txn(1, levelWrite(NewestLevel, 1), key("a", 5)))
	backup := persist(t, source.FSM)
	for name, spoil := range map[string]func(*node, *Switch){
		"a part too few":     func(_ *node, w *Switch) { w.Parts-- },
		"a part that is not": func(_ *node, w *Switch) { w.Parts++ },
		"another stage":      func(_ *node, w *Switch) { w.Stage[0]++ },
		"another snapshot":   func(_ *node, w *Switch) { w.Hash[0]++ },
		"no later epoch":     func(n *node, w *Switch) { w.Epoch = n.View().Epoch() },
		"a part that was wiped": func(n *node, w *Switch) {
			n.commit(Applied, txn(80, Write{Kind: KindStaged, ID: w.Stage.PartID(0), Revision: n.revision(), Delete: true, Body: []byte{0}}))
		},
		"a level that was not taken": func(n *node, _ *Switch) {
			lower := newNode(t)
			lower.commit(Applied, txn(1, key("x", 1)))
			*n = *lower
			n.stage(StageID{1}, backup)
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.commit(Applied, txn(1, levelWrite(NewestLevel, 1), key("x", 1)))
			w := n.stage(StageID{1}, backup)
			spoil(n, &w)
			epoch := n.View().Epoch()
			n.commit(Conflict, n.switchTxn(w))
			if _, there := n.View().Get(KindKey, "x"); !there || n.View().Epoch() != epoch {
				t.Error("the state is another one")
			}
			checkInvariants(t, n.View())
		})
	}
}

func TestStagedPartsAreReadInOrder(t *testing.T) {
	n := newNode(t)
	n.commit(Applied, txn(1, levelWrite(NewestLevel, 1), key("a", 5)))
	backup := persist(t, n.FSM)
	w := n.stage(StageID{3}, backup)
	if got, err := io.ReadAll(n.View().OpenStaged(w.Stage, w.Parts)); err != nil || !bytes.Equal(got, backup) {
		t.Errorf("%d bytes of %d, %v", len(got), len(backup), err)
	}
	n.commit(Applied, txn(70, Write{Kind: KindStaged, ID: "gone", Revision: n.revision(), Delete: true, Body: []byte{0}}))
	before, without := n.View().Digest(), n.View().WithoutStaged()
	checkInvariants(t, without)
	if without.Count(KindStaged) != 0 || without.Count(KindKey) != 1 || n.View().Digest() != before || n.View().Count(KindStaged) != int(w.Parts)+1 {
		t.Errorf("%d parts are left, and %d in the view that they were left out of", without.Count(KindStaged), n.View().Count(KindStaged))
	}
	if _, err := io.ReadAll(n.View().OpenStaged(w.Stage, w.Parts+1)); err == nil || !strings.Contains(err.Error(), "missing") {
		t.Errorf("%v", err)
	}
}

func TestSwitchHasOneForm(t *testing.T) {
	w := Switch{Epoch: NextEpoch(start, 1<<31, 5, 3), Stage: StageID{1}, Parts: 7, Hash: [32]byte{2}}
	if got, err := DecodeSwitch(w.Encode()); err != nil || got != w {
		t.Errorf("%+v, %v", got, err)
	}
	for _, bad := range [][]byte{nil, {0}, w.Encode()[:20], append(w.Encode(), 0)} {
		if _, err := DecodeSwitch(bad); err == nil {
			t.Errorf("%x is read", bad)
		}
		x := txn(1, Write{Kind: KindRestore, ID: SwitchID, Revision: 1, Body: append([]byte(nil), bad...)})
		x.Based = start
		if _, err := EncodeBatch(start, []Txn{x}); err == nil {
			t.Errorf("%x may be proposed", bad)
		}
	}
}

// Nodes of different releases apply the same restore, so its result must never change.
func TestRestoredStateIsFixed(t *testing.T) {
	clearText := func(kind Kind, id ID, scopes ...ScopeID) Write {
		return Write{Kind: kind, ID: id, Revision: 50, Body: []byte("clear"), Scopes: scopes}
	}
	old := newNode(t)
	populate(old)
	rekey := key("rekey", 70, scopeID(2), scopeID(4))
	rekey.Kind, rekey.Term = KindRekey, 9
	old.commit(Applied, txn(10, levelWrite(2, 1), rekey, clearText(KindNode, "a", scopeID(1)),
		clearText(KindStaged, "part", scopeID(5)), clearText(KindRestore, ReleasedID), drop(clearText(KindNode, "b"))))
	old.state.floors[0] = 3
	old.commit(Applied, txn(11, key("e", 60)))

	n := newNode(t)
	n.commit(Applied, txn(1, levelWrite(2, 4), levelWrite(3, 5), clearText(KindNode, "c", scopeID(2), scopeID(6)),
		drop(clearText(KindNode, "d"))))
	n.commit(Applied, n.switchTxn(n.stage(StageID{1}, persist(t, old.FSM))))
	checkInvariants(t, n.View())
	const want = "3464359d7ec1f2f11760b651e2d2c71f91cea642beb337b91fa76c267dec1a4f"
	if got := fmt.Sprintf("%x", n.View().Digest()); got != want {
		t.Errorf("the restored state has the digest %s", got)
	}
}

// Release 2 knows no kinds of level 3, so it cannot read a state that has floors for them.
func TestARecoveryGivesFloorsOnlyToKindsOfItsLevel(t *testing.T) {
	n := newNode(t)
	for level := uint32(2); level <= 3; level++ {
		n.commit(Applied, txn(int(level), levelWrite(level, 1)))
		n.BeginEpoch(uint64(level) << 40)
		if v := n.View(); v.Floor(KindSecret) == 0 || (v.Floor(KindMount) > 0) != (level == 3) {
			t.Errorf("level %d: floors %d and %d", level, v.Floor(KindSecret), v.Floor(KindMount))
		}
	}
}

func TestRestoreBringsBoundsToEmptyNodes(t *testing.T) {
	old := newNode(t)
	old.commit(Applied, txn(1, levelWrite(3, 1), key("k", 5), member("#b", "3d", 5), member("gone", "old", 5)))
	for name, tt := range map[string]struct {
		has  []Write
		want string
	}{
		"empty":            {[]Write{levelWrite(4, 1)}, "3d"},
		"beside release 3": {[]Write{levelWrite(3, 1)}, ""},
		"running":          {[]Write{levelWrite(4, 1), key("k", 5)}, ""},
		"with its own":     {[]Write{levelWrite(4, 1), member("#b", "7d", 2)}, "7d"},
	} {
		n := newNode(t)
		n.commit(Applied, txn(1, append(tt.has, member("#a", "1h", 2), member("a1", "new", 2))...))
		n.commit(Applied, n.switchTxn(n.stage(StageID{1}, persist(t, old.FSM))))
		checkInvariants(t, n.View())
		_, stray := n.View().Get(KindNode, "gone")
		if r, _ := n.View().Get(KindNode, "#b"); string(r.Body) != tt.want || stray {
			t.Errorf("%s: the bound is %q; a former node is back: %v", name, r.Body, stray)
		}
	}
}
