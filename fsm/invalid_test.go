package fsm

import (
	"bytes"
	"errors"
	"strings"
	"testing"
)

// The leader decodes transactions that other nodes have encoded, so it must check them itself.
func TestInvalidTransactionsAreNotDecoded(t *testing.T) {
	oldest := func(id ID, body ...byte) Write { return Write{Kind: KindOldestTerm, ID: id, Revision: 1, Body: body} }
	encode := func(writes ...Write) []byte { return new(txn(1, writes...)).append(nil, nil) }
	var large []Write
	for i := range MaxCommand / MaxBody {
		w := key(hashID(KindKey, i), 1)
		w.Body = make([]byte, MaxBody)
		large = append(large, w)
	}
	for _, tc := range []struct {
		name string
		data []byte
		want string
	}{
		{"oldest term deleted", encode(drop(oldest(OldestTermID, 0, 0, 0, 2))), "cannot be deleted"},
		{"oldest term truncated", encode(oldest(OldestTermID, 2)), "4-byte"},
		{"second oldest term", encode(oldest("other", 0, 0, 0, 2)), "its reserved ID"},
		{"above every limit", make([]byte, MaxValueCommand), ErrTooLarge.Error()},
		{"large without a secret", encode(large...), ErrTooLarge.Error()},
	} {
		if _, err := DecodeTxn(tc.data); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: got %v, want %q", tc.name, err, tc.want)
		}
	}
}

// A retry of such a transaction would be acknowledged, although the state lacks its writes.
func TestSnapshotRemembersNoFutureTransaction(t *testing.T) {
	for name, ahead := range map[string]memo{"index": {index: 1}, "time": {stamp: 1}} {
		n := newNode(t)
		populate(n)
		s := n.state
		s.remember(&memo{id: txnID(90), index: s.index + ahead.index, stamp: s.logTime + ahead.stamp})
		var out sink
		if err := s.snapshot().WriteSnapshot(&out); err != nil {
			t.Fatal(err)
		}
		mustRefuse(t, name, out.Bytes())
	}
}

func TestSnapshotHasNoAmbiguousTombstone(t *testing.T) {
	n := newNode(t)
	n.commit(Applied, txn(1, key("victim", 1, scopeID(1), scopeID(2))))
	snapshot := persist(t, n.FSM)
	record := func(deleted byte) []byte { return append([]byte("victim"), 1, 1, deleted) } // id, revision, term, flag
	for deleted, want := range map[byte]string{cborTrue: "several owners", 1: errWrongType.Error()} {
		list := sections(t, snapshot)
		for i := range list {
			list[i].payload = bytes.Replace(list[i].payload, record(cborFalse), record(deleted), 1)
		}
		err := restore(newNode(t).FSM, assemble(list))
		if !errors.Is(err, ErrSnapshot) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
