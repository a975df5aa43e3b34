package fsm

import (
	"bytes"
	"errors"
	"io"
	"testing"
)

func TestContinues(t *testing.T) {
	write := func(id ID, body string) Write { return Write{Kind: KindKey, ID: id, Body: []byte(body), Term: 1} }
	put := func(n *node, w Write) {
		w.Revision = n.revision()
		n.commit(Applied, Txn{Event: "test", ID: TxnID{byte(n.index + 1)}, Writes: []Write{w}})
	}
	made := func(more ...Write) *node {
		n := newNode(t)
		put(n, write("a", "1"))
		put(n, write("b", "1"))
		for _, w := range more {
			put(n, w)
		}
		return n
	}
	gone := write("b", "1")
	gone.Delete = true
	forgotten := made(gone)
	forgotten.now += TombstoneAge + 1
	forgotten.run(EncodeDropTombstones(forgotten.now))
	old := made().View()
	for name, tt := range map[string]struct {
		next      *node
		continues bool
	}{
		"the same":         {made(), true},
		"more":             {made(write("c", "1")), true},
		"written again":    {made(write("a", "2")), true},
		"deleted":          {made(gone), true},
		"deleted long ago": {forgotten, true},
		"earlier":          {newNode(t), false},
		"another in its way": {func() *node {
			n := newNode(t)
			put(n, write("a", "1"))
			put(n, write("c", "1"))
			put(n, write("c", "2"))
			return n
		}(), false},
		"another content": {func() *node { n := newNode(t); put(n, write("a", "1")); put(n, write("b", "2")); return n }(), false},
	} {
		if err := tt.next.View().Continues(old); (err == nil) != tt.continues {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestExpiredTombstonesExcuseOnlySharedKeys(t *testing.T) {
	for _, kind := range []Kind{KindMaterial, KindSecret, KindObject} {
		history := func(writes ...Write) *node {
			n := newNode(t)
			for _, w := range writes {
				n.now++
				w.Revision = n.revision()
				n.commit(Applied, Txn{Event: "test", ID: TxnID{byte(n.index + 1)}, Writes: []Write{w}})
			}
			return n
		}
		weekLater := func(n *node) Outline {
			n.now += TombstoneAge + 10
			n.run(EncodeDropTombstones(n.now))
			var snapshot bytes.Buffer
			err := n.View().WriteSnapshot(&snapshot)
			outline, readErr := ReadOutline(&snapshot, newNode(t).View())
			if err := errors.Join(err, readErr); err != nil {
				t.Fatal(err)
			}
			return outline
		}
		alias := func(id ID, body string) Write { return Write{Kind: KindAlias, ID: id, Body: []byte(body), Term: 1} }
		before, after, other := alias("before", "1"), alias("after", "1"), alias("after", "2")
		created := Write{Kind: kind, ID: "k", Body: []byte("1"), Term: 1}
		deleted := created
		deleted.Delete = true

		for name, tt := range map[string]struct {
			old, next *node
			want      error
		}{
			"deleted":             {history(created, after), history(created, after, deleted), nil},
			"known to be deleted": {history(created, deleted), history(created, deleted), nil},
			"an alias is missing": {history(before, after), history(before, alias("x", "1")), nil},
			"lost":                {history(before, created), history(before, other, other), ErrDeletedOrLost},
			"lost and overwritten": {history(before, created, after), history(before, other, other, other),
				ErrDeletedOrLost},
			"deleted last": {history(before, created), history(before, created, deleted), ErrDeletedOrLost},
		} {
			if got := weekLater(tt.next).Continues(tt.old.View()); !errors.Is(got, tt.want) {
				t.Errorf("%v, %s: got %v, want %v", kind, name, got, tt.want)
			}
		}
	}
}

func TestRestoreSharesEqualRecords(t *testing.T) {
	n := newNode(t)
	n.commit(Applied, txn(1, key("a", 5)))
	before := n.View()
	var snapshot bytes.Buffer
	if err := errors.Join(before.WriteSnapshot(&snapshot), n.Restore(io.NopCloser(&snapshot))); err != nil {
		t.Fatal(err)
	}

	was, _ := before.t.records[KindKey].Get("a")
	if is, _ := n.View().t.records[KindKey].Get("a"); is == nil || is != was {
		t.Errorf("got the record at %p, want that at %p", is, was)
	}
}
