package fsm

import (
	"reflect"
	"testing"
)

func TestReencryptedTombstone(t *testing.T) {
	n := newNode(t)
	again := drop(key("a", 2))
	again.Term, again.Body = 2, []byte("under the new term")
	n.commit(Applied, txn(1, key("a", 1), key("live", 2)))
	n.commit(Applied, txn(2, drop(key("a", 2, scopeID(1)))))
	n.commit(Stale, txn(3, again))
	n.commit(Applied, txn(4, Write{Kind: KindLevel, ID: LevelID(DiscardLevel), Revision: 1, Body: []byte{0}}))
	before := n.View()
	want, _ := before.GetAny(KindKey, "a")
	want.Term, want.Body = again.Term, again.Body
	n.run(EncodeCheckpoint(before.LogTime() + 1000))
	if refs := n.commit(Applied, txn(5, again)).Refs; len(refs) > 0 {
		t.Errorf("subscribers hear of %v", refs)
	}
	if got, _ := n.View().GetAny(KindKey, "a"); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if err := n.View().Continues(before); err != nil {
		t.Error(err)
	}
	checkInvariants(t, n.View())

	n.commit(Stale, txn(6, again))
	again.Term, again.Revision = 3, 1
	n.commit(Stale, txn(7, again))
	again.ID, again.Revision = "live", 2
	n.commit(Stale, txn(8, again))
}

func TestDiscardHoldsBackupsForAnHour(t *testing.T) {
	const began = 10 * MaxDiscardWait
	for _, tt := range []struct {
		d              Discard
		now            int64
		holds, overdue bool
	}{
		{Discard{}, began, false, false},
		{Discard{Term: 2, Began: began}, began + MaxDiscardWait - 1, true, false},
		{Discard{Term: 2, Began: began}, began + MaxDiscardWait, false, true},
		{Discard{Term: 2, Began: began}, began - MaxDiscardWait, false, true},
		{Discard{Term: 2, Began: began, Dropped: began + 1}, 2 * began, false, false},
		{Discard{Term: 2, Began: began, Dropped: began + MaxDiscardWait - 1}, 2 * began, false, true},
	} {
		if tt.d.HoldsBackups(tt.now) != tt.holds || tt.d.Overdue(tt.now) != tt.overdue {
			t.Errorf("%+v", tt)
		}
	}
}

func TestDiscardIsUrgentUntilTheNodesHaveReported(t *testing.T) {
	d := Discard{Term: 2, Began: 1, Dropped: 2}
	if !d.Urgent(1000) || d.Urgent(100_000) || (Discard{Term: 2, Dropped: 2, Done: true}).Urgent(3) {
		t.Error("want urgency only in the minute after the drop")
	}
}

func TestDiscardRecord(t *testing.T) {
	n := newNode(t)
	w := n.View().PutDiscard(Discard{Term: 2, Dropped: 300, Done: true})
	if string(w.Body) != "\x84\x02\x00\x19\x01\x2c\xf5" {
		t.Errorf("the format has changed: %x", w.Body)
	}
	n.commit(Applied, txn(1, w))
	if got := n.View().Discard(); got != (Discard{2, n.View().LogTime(), 300, true}) {
		t.Errorf("%+v", got)
	}
	if w.Body = w.Body[1:]; w.check() == nil {
		t.Error("a malformed record is accepted")
	}
}

func TestUnusedSealConfig(t *testing.T) {
	n := newNode(t)
	install := txn(1, Write{Kind: KindSealConfig, ID: "seal", Revision: 1, Body: []byte("old keys")})
	n.commit(Applied, install)
	n.commit(Applied, txn(2, key("a", 1)))
	n.commit(Stale, txn(3, key("a", 1)))
	if at := n.LastUnusedSealConfig(); at != 0 {
		t.Errorf("entry %d", at)
	}
	if n.commit(Repeated, install); n.LastUnusedSealConfig() != n.View().Index() {
		t.Error("the repeated configuration was not noted")
	}
}
