package fsm

import (
	"fmt"
	"testing"
)

func buriedID(owner, number int) ID { return ID(fmt.Sprintf("%d/%06d", owner, number)) }

// bury writes tombstones with bodies of the given size. Owner 0 stands for none.
func (n *node) bury(kind Kind, owner, count, size int) {
	var writes []Write
	for i := range count {
		w := Write{Kind: kind, ID: buriedID(owner, i), Revision: n.revision(), Delete: true, Body: make([]byte, size)}
		if !kind.Clear() {
			w.Term = 1
		}
		if owner > 0 {
			w.Scopes = []ScopeID{scopeID(owner)}
		}
		writes = append(writes, w)
		if len(writes) == min(MaxWrites, MaxBody/size) || i == count-1 {
			n.commit(Applied, txn(int(n.index), writes...))
			writes = nil
		}
	}
	n.pass(0)
}

// pass advances log time by one step.
func (n *node) pass(ms int64) {
	n.now += ms
	n.run(EncodeCheckpoint(n.now))
}

func (n *node) take(level uint32) *node {
	n.commit(Applied, txn(int(n.index), levelWrite(level, 1)))
	return n
}

func (n *node) hasBody(kind Kind, owner, number int) bool {
	r, ok := n.View().GetAny(kind, buriedID(owner, number))
	if !ok {
		n.t.Fatalf("the tombstone %s is gone", buriedID(owner, number))
	}
	return !r.Bare()
}

func TestTombstonesAreCappedForEachOwner(t *testing.T) {
	n := newNode(t).take(StorageLevel)
	n.bury(KindSecret, 1, 1, 300)
	n.bury(KindMount, 2, 1, 300)
	first := Write{Kind: KindSecret, ID: buriedID(2, 0), Revision: n.revision(), Term: 1, Body: []byte("alive")}
	n.commit(Applied, txn(1000, first))
	before := n.View()
	n.bury(KindSecret, 2, MaxTombstones+5, 300)
	for _, n := range []*node{reloaded(t, n), n} {
		v := n.View()
		checkInvariants(t, v)
		if got := v.Count(KindSecret); got != MaxTombstones+2 { // The others are the mark and that of owner 1.
			t.Errorf("%d tombstones", got)
		}
		oldestBody := MaxTombstones + 5 - MaxTombstoneBodies/300
		if n.hasBody(KindSecret, 2, oldestBody-1) || !n.hasBody(KindSecret, 2, oldestBody) {
			t.Error("the bodies are not the newest that fit")
		}
		if !n.hasBody(KindSecret, 1, 0) || !n.hasBody(KindMount, 2, 0) || v.DroppedEarly(KindSecret, scopeID(1)) != 0 ||
			v.DeletionsKnownSince(KindSecret) != before.DeletionsKnownSince(KindSecret) {
			t.Error("another owner or kind has paid")
		}
		if v.DroppedEarly(KindSecret, scopeID(2)) != start || v.SecretBytes(scopeID(2)) != 0 {
			t.Error("the drop is not marked, or tombstones count as secrets")
		}
		if err := v.Continues(before); err != nil {
			t.Error(err)
		}
		withLive := v.t.snapshot()
		withLive.t.records[KindSecret].Set("lost", newEntry(1, 1, false, start, []byte("body"), nil))
		if v.Continues(withLive) == nil {
			t.Error("an older mark excuses the loss of a live record")
		}
		n.commit(Stale, txn(1001, first))
	}
	n.pass(TombstoneAge + 1)
	for n.run(EncodeDropTombstones(n.now)).(Dropped).More {
	}
	if v := n.View(); v.Count(KindSecret)+n.state.pools.sizes.Len()+n.state.pools.members.Len() != 0 {
		t.Error("something outlasts the week")
	}
	n.commit(Stale, txn(1001, first))
}

func TestTombstonesStayWholeBelowTheLevel(t *testing.T) {
	n := newNode(t).take(StorageLevel - 1)
	n.bury(KindMount, 0, MaxTombstones+1, 300)
	n.pass(2 * LongMemory)
	if !n.hasBody(KindMount, 0, 0) {
		t.Fatal("release 3 keeps the body")
	}
	other := reloaded(t, n.take(StorageLevel))
	if n.run(EncodeCheckpoint(n.now)) != other.run(EncodeCheckpoint(n.now)) {
		t.Error("a node that loaded a snapshot drops other tombstones")
	}
	if n.View().DroppedEarly(KindMount, scopeID(1)) != start {
		t.Error("a tombstone without an owner may have been this owner's")
	}
}

func TestBodiesLastAsLongAsRetries(t *testing.T) {
	for _, leap := range []int64{0, ClockSlack + LongMemory} {
		n := newNode(t).take(StorageLevel)
		retry := txn(1000)
		retry.Long = true
		n.commit(Applied, retry)
		for _, kind := range []Kind{KindAlias, KindKey, KindRekey} {
			n.bury(kind, 1, 1, 50)
		}
		before := n.View()
		n.pass(leap)
		for range 10 {
			n.commit(Repeated, retry)
			if !n.hasBody(KindAlias, 1, 0) {
				t.Fatalf("after a leap of %d ms, a retry finds no body", leap)
			}
			n.pass(LongMemory / 10)
			busy := txn(int(n.index))
			busy.Long = true
			n.commit(Applied, busy)
		}
		if n.hasBody(KindAlias, 1, 0) || !n.hasBody(KindKey, 1, 0) || !n.hasBody(KindRekey, 1, 0) {
			t.Error("only keys and the rekey keep their bodies")
		}
		checkInvariants(t, n.View())
		if err := n.View().Continues(before); err != nil {
			t.Error(err)
		}
	}
}
