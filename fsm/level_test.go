package fsm

import (
	"strings"
	"testing"
)

func levelWrite(level uint32, revision uint64) Write {
	return Write{Kind: KindLevel, ID: LevelID(level), Revision: revision, Body: []byte{0}}
}

func TestLevelRisesAndNeverFalls(t *testing.T) {
	n := newNode(t)
	if n.View().Level() != FirstLevel {
		t.Fatalf("a state begins at %d", n.View().Level())
	}
	before := n.View()
	n.commit(Applied, txn(1, levelWrite(NewestLevel, 1)))
	if n.View().Level() != NewestLevel || before.Level() != FirstLevel {
		t.Fatalf("%d after it was taken, %d before", n.View().Level(), before.Level())
	}
	gone := levelWrite(NewestLevel, 2)
	gone.Delete = true
	x := txn(2, gone)
	x.Based = n.now
	if _, err := EncodeBatch(n.now, []Txn{x}); err == nil || !strings.Contains(err.Error(), "cannot be deleted") {
		t.Fatalf("a level may be deleted: %v", err)
	}
	n.commit(Applied, txn(3, levelWrite(NewestLevel, 2))) // Taking the level again changes nothing.
	other := newNode(t)
	mustRestore(t, other.FSM, persist(t, n.FSM))
	sameState(t, n.View(), other.View())
	if other.View().Level() != NewestLevel {
		t.Errorf("%d after a restore", other.View().Level())
	}
}

// TestUnknownLevelStops checks that a node stops at a level above its own, before it sees any data that this level
// allows.
func TestUnknownLevelStops(t *testing.T) {
	for _, id := range []ID{LevelID(NewestLevel + 1), LevelID(FirstLevel), "2"} {
		w := levelWrite(0, 1)
		w.ID = id
		x := txn(1, w)
		x.Based = start
		if _, err := EncodeBatch(start, []Txn{x}); err == nil {
			t.Errorf("level %x may be taken", id)
		}
		b := appendArray(append([]byte{commandVersion}, byte(CommandBatch)), 2)
		b = x.append(appendArray(appendUint(b, start), 1), nil)
		n := newNode(t)
		if _, stopped := n.Apply(n.entry(b)).(error); !stopped || n.fatal == nil || n.View().Index() != 0 {
			t.Errorf("level %x: fatal %v at index %d", id, n.fatal, n.View().Index())
		}
	}
}
