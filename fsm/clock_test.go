package fsm

import (
	"bytes"
	"reflect"
	"testing"
)

const (
	hour = 3600_000
	day  = 24 * hour
)

func TestGapsHoldAndProlongWaits(t *testing.T) {
	const from, until = start, start + 7*day
	seen := Clock{Seen: start}
	over := seen.Noted(start+day, start+9*day)
	for name, tt := range map[string]struct {
		clock Clock
		held  bool
		end   int64
	}{
		"waited out":             {seen.Noted(until, until), false, until},
		"a restart":              {seen.Noted(start, start+ClockSlack), false, until},
		"a gap before":           {seen.Noted(start-9*day, start), false, until},
		"a gap inside":           {seen.Noted(start+day, start+3*day), false, until + 2*day},
		"a gap around the start": {seen.Noted(start-day, start+day), false, until + day},
		"a gap over the end":     {over, true, until + 8*day},
		"and back":               {over.Noted(start+9*day, start+day), true, until + 8*day},
		"back and released":      {over.Noted(start+9*day, start+day).Released(start + day), false, until},
		"released":               {over.Released(start + 9*day), false, until + 8*day},
		"released, back, ahead again": {over.Released(start+9*day).Noted(start+9*day, start).Noted(start, until), true,
			until + 15*day},
		"inside and released": {seen.Noted(start, start+6*day).Released(start + 6*day), false, until + 6*day},
		"recovered since":     {Clock{Recovered: start}, true, until},
		"recovered before":    {Clock{Recovered: start - 1}, false, until},
	} {
		if held, end := tt.clock.Holds(from, until), tt.clock.End(from, until); held != tt.held || end != tt.end {
			t.Errorf("%s: held %v, prolonged by %d hours", name, held, (end-until)/hour)
		}
	}
	if seen.Elapsed(from, until) || over.Elapsed(from, until) || !seen.Noted(until, until).Elapsed(from, until) {
		t.Error("a wait has elapsed if, and only if, a leader has seen it pass")
	}
}

func TestClockKeepsItsOldestGapsMerged(t *testing.T) {
	var c Clock
	for i := range int64(2 * maxGaps) {
		c = c.Noted(start+2*i*hour, start+(2*i+1)*hour)
	}
	n := newNode(t)
	w, _ := n.View().PutClock(c)
	n.commit(Applied, txn(1, w))
	if got := n.View().Clock(); !reflect.DeepEqual(got, c) || got.End(start, start) < start+2*maxGaps*hour {
		t.Errorf("%d gaps were read, of %d hours", len(got.Gaps), (got.End(start, start)-start)/hour)
	}
	n.commit(Applied, txn(2, member(ClockID, "damaged", n.revision()+1)))
	if !n.View().Clock().Holds(start, start+day) {
		t.Error("a record that cannot be read holds nothing")
	}
}

func TestLogTimeIsSetBack(t *testing.T) {
	release := func(n *node) Txn {
		return txn(9, Write{Kind: KindRestore, ID: SetBackID, Revision: n.revision(), Body: []byte{0}})
	}
	restore := func(n *node) Txn {
		backup := persist(t, n.FSM)
		n.now += 8 * day
		defer func() { n.now -= 8 * day }()
		return n.switchTxn(n.stage(StageID{1}, backup))
	}
	for name, mend := range map[string]func(*node) Txn{"release": release, "restore": restore} {
		for level, want := range map[uint32]int64{ClockLevel - 1: start + 8*day, ClockLevel: start} {
			n := newNode(t)
			n.commit(Applied, txn(1, levelWrite(level, 1), key("a", 1), key("b", 1)))
			n.now += 8 * day
			n.commit(Applied, txn(2, key("a", 2, scopeID(1)), drop(key("b", 2))))
			n.now = start
			x := mend(n)
			x.Based = n.View().LogTime()
			n.commit(Applied, x)
			n.commit(Repeated, x)
			v := n.View()
			checkInvariants(t, v)
			a, _ := v.Get(KindKey, "a")
			if _, oldest := v.Tombstones(); v.LogTime() != want || a.Stamp != want || oldest != want {
				t.Errorf("%s at level %d: log time %d, stamps %d, %d", name, level, v.LogTime(), a.Stamp, oldest)
			}
			if read, err := VerifySnapshot(bytes.NewReader(persist(t, n.FSM))); err != nil ||
				read.Digest != v.Digest() {
				t.Errorf("%s at level %d: the snapshot is of another state: %v", name, level, err)
			}
		}
	}
}

// TestRetryMemoryOutlastsAJump checks that a retry seconds after the first attempt is recognized, even if the clocks
// jumped in between.
func TestRetryMemoryOutlastsAJump(t *testing.T) {
	for level, remembered := range map[uint32]bool{ClockLevel - 1: false, ClockLevel: true} {
		n := newNode(t)
		first := txn(1, levelWrite(level, 1), key("a", 1))
		n.commit(Applied, first)
		n.now += 8 * day
		n.commit(Applied, txn(2, key("b", 1)))
		if _, is := n.View().Txn(first.ID, first.Request); is != remembered {
			t.Errorf("at level %d it is remembered: %v", level, is)
		}
		read, err := VerifySnapshot(bytes.NewReader(persist(t, n.FSM)))
		if err != nil || read.Digest != n.View().Digest() {
			t.Errorf("at level %d the digest is not that of the state: %v", level, err)
		}
		n.now += LongMemory
		n.commit(Applied, txn(3, key("c", 1)))
		if _, is := n.View().Txn(first.ID, first.Request); is {
			t.Errorf("at level %d it is never forgotten", level)
		}
	}
}

func TestHoldsBelowTheLevelOfTheClock(t *testing.T) {
	n := newNode(t)
	n.commit(Applied, txn(1, levelWrite(ClockLevel-1, 1), key("a", 1)))
	holds := func(now int64) bool { return n.View().ClockAt(now).Holds(start, start+7*day) }
	if holds(start+7*day+ClockStep) || !holds(start+8*day) {
		t.Error("a date is held if, and only if, the scheduler has missed it")
	}
	n.BeginEpoch(NextEpoch(n.now, 0, FirstEpoch))
	if _, stored := n.View().Get(KindNode, ClockID); stored || !holds(start) {
		t.Errorf("after a recovery: stored %v, held %v", stored, holds(start))
	}
	n.now += 8 * day
	n.commit(Applied, txn(2, Write{Kind: KindRestore, ID: ReleasedID, Revision: n.revision(), Body: []byte{0}}))
	if holds(n.now) {
		t.Error("held after the release")
	}
}
