package fsm

import (
	"bytes"
	"fmt"
	"io"
	"testing"
)

func secretValue(n int, revision uint64, size int, scopes ...ScopeID) Write {
	return Write{Kind: KindSecretValue, ID: ID(fmt.Sprintf("%06d", n)), Revision: revision, Term: 1,
		Body: make([]byte, size), Scopes: scopes}
}

// reloaded returns a node that has loaded a snapshot of n.
func reloaded(t *testing.T, n *node) *node {
	var snapshot bytes.Buffer
	if err := n.View().WriteSnapshot(&snapshot); err != nil {
		t.Fatal(err)
	}
	other := newNode(t)
	if err := other.Restore(io.NopCloser(&snapshot)); err != nil {
		t.Fatal(err)
	}
	other.index = n.index
	return other
}

func TestSecretBytes(t *testing.T) {
	n, a, b := newNode(t), scopeID(1), scopeID(2)
	n.commit(Applied, txn(1, secretValue(1, 1, 100, a, b), secretValue(2, 1, 20, a), secretValue(3, 1, 3, b),
		key("k", 1, a)))
	before := n.View()
	n.commit(Applied, txn(2, secretValue(1, 2, 400, a, b), drop(secretValue(3, 2, 3))))
	for _, v := range []*View{n.View(), reloaded(t, n).View()} {
		if v.SecretBytes(a) != 420 || v.SecretBytes(b) != 0 {
			t.Errorf("%d and %d bytes", v.SecretBytes(a), v.SecretBytes(b))
		}
	}
	if before.SecretBytes(a) != 120 || before.SecretBytes(b) != 3 {
		t.Errorf("the earlier view has %d and %d bytes", before.SecretBytes(a), before.SecretBytes(b))
	}
}

func TestValueTombstonesAreBounded(t *testing.T) {
	const each, surplus = 200, 400
	n := newNode(t)
	n.commit(Applied, txn(0, drop(key("deleted", 1)), secretValue(0, 1, 1)))
	old := n.View()
	for i := 0; i < maxValueTombstones+surplus; i += each {
		var writes []Write
		for j := range each {
			writes = append(writes, drop(secretValue(i+j, n.revision(), 1)))
		}
		n.commit(Applied, txn(1+i, writes...))
	}
	n.run(EncodeCheckpoint(n.now))
	if got := n.View().Count(KindSecretValue); got != maxValueTombstones+surplus {
		t.Fatalf("%d tombstones before the level, at which earlier releases keep all", got)
	}
	n.commit(Applied, txn(2, Write{Kind: KindLevel, ID: LevelID(ValueTombstonesLevel), Revision: 1, Body: []byte{0}}))
	other := reloaded(t, n)
	if a, b := n.run(EncodeCheckpoint(n.now)), other.run(EncodeCheckpoint(n.now)); a != b {
		t.Error("a node that loaded a snapshot drops other tombstones")
	}
	v := n.View()
	if _, kept := v.GetAny(KindSecretValue, secretValue(surplus, 0, 0).ID); !kept ||
		v.Count(KindSecretValue) != maxValueTombstones || v.Count(KindKey) != 1 {
		t.Errorf("%d tombstones of values and %d of keys", v.Count(KindSecretValue), v.Count(KindKey))
	}
	if err := v.Continues(old); err != nil {
		t.Error(err)
	}
	n.commit(Stale, txn(3, secretValue(0, 2, 1))) // The revision of a dropped tombstone is not used again.
}
