package fsm

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func guarding(id byte, revision uint64) Txn {
	return Txn{ID: TxnID{id}, Event: "e", Based: 7, Guards: []Guard{{KindKey, "a", revision}}, ScopeGuards: []ScopeGuard{{Scope: ScopeID{1}, Below: 5}}}
}

func TestShortBatchLeavesOutOnlyGuardsThatRepeat(t *testing.T) {
	txns := []Txn{guarding(1, 1), guarding(2, 1), guarding(3, 2)}
	if data, err := EncodeShortBatch(7, txns); err != nil || !bytes.Equal(data, golden(t, "short-batch.hex")) {
		t.Errorf("%x, %v", data, err)
	}
	for _, g := range []ScopeGuard{{Scope: ScopeID{2}, Below: 5}, {Scope: ScopeID{2}, Below: 6}, {Scope: ScopeID{2}, Exact: true, Revision: 6}} {
		txns = append(txns, guarding(4, 2))
		txns[len(txns)-1].ScopeGuards[0] = g
	}
	data, _ := EncodeShortBatch(7, txns)
	if c, err := DecodeCommand(data); err != nil || !reflect.DeepEqual(c.Txns, txns) {
		t.Errorf("%+v, %v", c, err)
	}
}

func TestShortBatchHasOneEncodingAndTheLimitOfTheLongOne(t *testing.T) {
	one := guarding(1, 1)
	one.Guards = slices.Repeat([]Guard{{KindKey, ID(strings.Repeat("a", MaxID)), 1}}, MaxGuards)
	long, short := one.append(nil, nil), one.append(nil, &one)
	for name, test := range map[string]struct {
		kind CommandKind
		txns [][]byte
		want error
	}{
		"as it is written":       {CommandShortBatch, [][]byte{long, short}, nil},
		"guards are repeated":    {CommandShortBatch, [][]byte{long, long}, errWrongType},
		"the first has none":     {CommandShortBatch, [][]byte{short}, errWrongType},
		"left out of a long one": {CommandBatch, [][]byte{long, short}, errWrongType},
		"too large when whole":   {CommandShortBatch, append([][]byte{long}, slices.Repeat([][]byte{short}, MaxCommand/len(long))...), ErrTooLarge},
	} {
		head := appendArray(appendUint(appendArray([]byte{commandVersion, byte(test.kind)}, 2), 7), len(test.txns))
		if _, err := DecodeCommand(append(head, slices.Concat(test.txns...)...)); !errors.Is(err, test.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
