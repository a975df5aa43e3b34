package fsm

import (
	"bytes"
	"errors"
	"reflect"
	"testing"
)

func snapshotOf(t *testing.T, v *View) *bytes.Buffer {
	t.Helper()
	var b bytes.Buffer
	if err := v.WriteSnapshot(&b); err != nil {
		t.Fatal(err)
	}
	return &b
}

func TestLoadSizeExcludesSharedRecords(t *testing.T) {
	own, sibling, former := newNode(t), newNode(t), newNode(t)
	for _, n := range []*node{own, sibling, former} {
		n.commit(Applied, txn(1, key("a", 1)))
	}
	for _, n := range []*node{sibling, former} {
		n.commit(Applied, txn(2, key("b", 1)))
	}
	former.commit(Applied, txn(3, key("c", 1)))

	var got Load
	state := New(Options{})
	err := state.Load(snapshotOf(t, former.View()), Loading{Shared: []*View{own.View(), sibling.View()},
		Fits: func(l Load) bool { got = l; return true }})
	if err != nil || state.View().Digest() != former.View().Digest() {
		t.Fatalf("got another state, and %v", err)
	}

	onlyC, bAndC := former.View().SizeBeyond(sibling.View()), former.View().SizeBeyond(own.View())
	if got.Own.Bytes != onlyC.Bytes || got.Own.Records != 3 || got.Lacked != bAndC {
		t.Errorf("got %+v, want %d bytes in 3 records, and to lack %+v", got, onlyC.Bytes, bAndC)
	}
}

// Histories that have parted can give different records the same revision and timestamp.
func TestLoadSharesNoRecordWithOtherContent(t *testing.T) {
	for name, change := range map[string]func(*Write){
		"body":   func(w *Write) { w.Body = []byte("sealed b") },
		"scopes": func(w *Write) { w.Scopes = []ScopeID{{1}} },
	} {
		own, former := newNode(t), newNode(t)
		w := key("a", 1)
		own.commit(Applied, txn(1, w))
		change(&w)
		former.commit(Applied, txn(1, w))

		other, _ := own.View().Get(KindKey, "a")
		want, _ := former.View().Get(KindKey, "a")
		if other.Stamp != want.Stamp {
			t.Fatalf("%s: got the timestamps %d and %d, want equal ones", name, other.Stamp, want.Stamp)
		}

		state := New(Options{})
		err := state.Load(snapshotOf(t, former.View()), Loading{Shared: []*View{own.View()}})
		if got, _ := state.View().Get(KindKey, "a"); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v and %v, want %+v", name, got, err, want)
		}
	}
}

func TestLoadReportsTheWholeSizeOfARefusedSnapshot(t *testing.T) {
	n := newNode(t)
	n.commit(Applied, txn(1, key("a", 1), key("b", 1), key("c", 1)))

	var got Load
	how := Loading{Fits: func(l Load) bool { got = l; return l.Own.Records != 2 }}
	state := New(Options{})
	if err := state.Load(snapshotOf(t, n.View()), how); !errors.Is(err, ErrNoRoom) || got.Own.Records != 3 {
		t.Errorf("got %v after %d records, want ErrNoRoom after 3", err, got.Own.Records)
	}
	if kept := state.View().Count(KindKey); kept != 0 {
		t.Errorf("the state has %d keys, want none", kept)
	}

	cut := snapshotOf(t, n.View())
	cut.Truncate(cut.Len() - 1)
	if err := state.Load(cut, how); !errors.Is(err, ErrSnapshot) {
		t.Errorf("got %v for a damaged snapshot, want ErrSnapshot", err)
	}
}

func TestSizeCountsPoliciesButNotSecretsAsDecrypted(t *testing.T) {
	n := newNode(t)
	write := func(kind Kind, revision uint64, size int) Write {
		w := key("a", revision)
		w.Kind, w.Body = kind, make([]byte, size)
		return w
	}
	n.commit(Applied, txn(1, write(KindPolicy, 1, usualBody+1000), write(KindSecret, 1, 5000)))
	if got := n.View().Size().Decrypted; got != 1000 {
		t.Errorf("got %d, want 1000", got)
	}

	n.commit(Applied, txn(2, write(KindPolicy, 2, 100)))
	if got := n.View().Size().Decrypted; got != 0 {
		t.Errorf("got %d after the body shrank, want 0", got)
	}
}
