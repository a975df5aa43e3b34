package fsm

import (
	"bytes"
	"testing"
)

// TestOldestTerm checks that a keyring term cannot be retired while a record or a tombstone is encrypted under it, and
// that retirement is permanent.
func TestOldestTerm(t *testing.T) {
	n := newNode(t)
	under := func(id ID, revision uint64, term uint32) Write {
		w := key(id, revision)
		w.Term = term
		return w
	}
	oldest := func(revision uint64, term uint32) Write {
		return Write{Kind: KindOldestTerm, ID: OldestTermID, Revision: revision, Body: OldestTerm(term)}
	}
	n.commit(Applied, txn(1, under("a", 1, 1), under("b", 1, 1), under("c", 1, 2)))
	n.commit(Conflict, txn(2, oldest(1, 2)))
	n.commit(Applied, txn(3, under("a", 2, 2), drop(under("b", 2, 1))))
	if live, deleted := n.View().SealedBefore(2); live != 0 || deleted != 1 {
		t.Fatalf("%d records and %d tombstones", live, deleted)
	}
	n.commit(Conflict, txn(4, oldest(1, 2)))
	n.commit(Applied, txn(5, under("b", 3, 2)))
	n.commit(Conflict, txn(6, oldest(1, 2), under("d", 1, 1)))
	n.commit(Applied, txn(7, oldest(1, 2)))
	n.commit(Conflict, txn(8, under("a", 3, 1)))
	n.commit(Conflict, txn(9, oldest(2, 1)))
	n.commit(Applied, txn(10, under("a", 3, 2)))

	var saved bytes.Buffer
	if err := n.View().WriteSnapshot(&saved); err != nil {
		t.Fatal(err)
	}
	again := &restorer{state: newState(DefaultRetryLimit)}
	if err := again.read(&saved); err != nil || again.oldestTerm != 2 {
		t.Fatalf("the snapshot has the oldest term %v, %v", again, err)
	}
}
