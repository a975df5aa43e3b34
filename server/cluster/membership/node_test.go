package membership

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// FuzzRecords decodes arbitrary bytes as records of kind KindNode.
func FuzzRecords(f *testing.F) {
	f.Add([]byte{})
	f.Add(rpc.Encode(Node{Schema: 1, Name: "a", NodeID: "1", KeyHash: make([]byte, 32),
		Retired: []retiredNode{{ID: "2", At: 3}}}))
	f.Add(rpc.Encode(keysRecord{Schema: 1, Name: "~a", Keys: []formerKey{{Hash: make([]byte, 32), Removed: true}}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		decodeKeys(b)
		if n, err := decodeNode(b); err == nil && (n.Name == "" || len(n.KeyHash) != 0 && len(n.KeyHash) != 32) {
			t.Fatalf("a record without a name or with a malformed key hash: %+v", n)
		}
	})
}

func applyTxn(t *testing.T, state *fsm.FSM, index uint64, txn *fsm.Txn) {
	t.Helper()
	data, err := fsm.EncodeBatch(int64(index), []fsm.Txn{*txn})
	if err != nil {
		t.Fatal(err)
	}
	out, _ := state.Apply(&raft.Log{Index: index, Type: raft.LogCommand, Data: data}).([]fsm.Outcome)
	if len(out) != 1 || out[0].Status != fsm.Applied {
		t.Fatalf("outcome %+v", out)
	}
}

func mustRefuse(t *testing.T, err error) {
	t.Helper()
	if rpc.KindOf(err) != rpc.KindRefused {
		t.Fatalf("error %v is no refusal", err)
	}
}

// The removal record that a release 1 leader wrote is enough to refuse the removed key.
func TestKeyRemovedByRelease1(t *testing.T) {
	state := fsm.New(fsm.Options{})
	index := uint64(0)
	apply := func(writes ...fsm.Write) {
		t.Helper()
		index++
		v := state.View()
		applyTxn(t, state, index, membershipTxn(v, "node.removed", v.LogTime(), writes))
	}
	key, other := make([]byte, 32), append(make([]byte, 31), 1)
	n := Node{Schema: 1, Name: "node1", NodeID: "1", KeyHash: key}
	apply(nodeWrite(state.View(), "node1", rpc.Encode(n)))
	if err := CheckKeyNotRemoved(state.View(), "node1", key); err != nil {
		t.Fatal(err)
	}
	for _, allowed := range []bool{false, true} {
		n.Removed, n.Allowed = true, allowed
		apply(nodeWrite(state.View(), "node1", rpc.Encode(n)))
		mustRefuse(t, CheckKeyNotRemoved(state.View(), "node1", key))
		mustRefuse(t, CheckKeyNotRemoved(state.View(), "node2", key))
		if err := CheckKeyNotRemoved(state.View(), "node1", other); err != nil {
			t.Fatal(err)
		}
	}
	next := Node{Schema: 1, Name: "node1", NodeID: "2", KeyHash: other}
	v := state.View()
	_, revision, _ := Find(v, "node1")
	index++
	applyTxn(t, state, index, Replace(v, next, revision, "node.joined", v.LogTime()))
	mustRefuse(t, CheckKeyNotRemoved(state.View(), "node1", key))

	// Release 1 can read the list of keys, and sees it as a node record with an invalid name.
	rec, ok := state.View().Get(fsm.KindNode, "~node1")
	if n, err := decodeNode(rec.Body); !ok || err != nil || n.Removed || n.NodeID != "" || transport.ValidName(n.Name) {
		t.Errorf("release 1 reads %+v, %v", n, err)
	}
	if all := All(state.View()); len(all) != 1 {
		t.Errorf("the records of nodes: %v", all)
	}
}

// A refusal says that the node was removed only if it really was removed, not if it was replaced.
func TestAdmitTellsTheRemoved(t *testing.T) {
	v := fsm.New(fsm.Options{}).View()
	removed := Admit(v, Node{Name: "a", NodeID: "1", Removed: true}, "1", nil)
	replaced := Admit(v, Node{Name: "a", NodeID: "2", Retired: []retiredNode{{ID: "1"}}}, "1", nil)
	mustRefuse(t, removed)
	mustRefuse(t, replaced)
	if !rpc.WasRemoved(removed) || rpc.WasRemoved(replaced) {
		t.Errorf("removed: %v, replaced: %v", removed, replaced)
	}
}

// A key that a node offered but never used still counts as that node's key once the node is removed.
func TestOfferedKeyOfARemovedNode(t *testing.T) {
	a, b := make([]byte, 32), append(make([]byte, 31), 1)
	n := Node{Schema: 1, Name: "node1", NodeID: "1", KeyHash: a}
	removed, replaced, renewed := n, n, n
	removed.Removed, replaced.NodeID, renewed.KeyHash = true, "2", b
	for what, test := range map[string]struct {
		next Node
		keys []formerKey
	}{
		"removed":  {removed, []formerKey{{a, true}, {b, true}}},
		"replaced": {replaced, []formerKey{{b, false}}},
		"renewed":  {renewed, []formerKey{{a, false}}},
	} {
		if got := (keysRecord{Next: b}).afterReplace(n, test.next); !got.equal(keysRecord{Keys: test.keys}) {
			t.Errorf("%s: %+v", what, got)
		}
	}
}
