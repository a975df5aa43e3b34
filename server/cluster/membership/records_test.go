package membership

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

func TestRecordsOfAnUnknownFormCountAsAbsent(t *testing.T) {
	for _, body := range []any{
		Node{Schema: 2, Name: "a"}, Node{Schema: 1}, Node{Schema: 1, Name: "a", KeyHash: []byte{1}},
		map[int]any{0: 1, 1: "a", 8: "no boolean"},
	} {
		if _, err := decodeNode(rpc.Encode(body)); err == nil {
			t.Errorf("%+v is read", body)
		}
	}
	for _, body := range []any{
		keysRecord{Schema: 2, Next: []byte{1}}, map[int]any{0: 1, 11: "no list", 12: []byte{1}},
	} {
		if decodeKeys(rpc.Encode(body)).Next != nil {
			t.Errorf("%+v is read", body)
		}
	}
}

func TestAKeyIsBoundToItsIncarnation(t *testing.T) {
	v := fsm.New(fsm.Options{}).View()
	key := []byte{1}
	mustRefuse(t, Admit(v, Node{NodeID: "1", KeyHash: []byte{2}}, "1", key))
	for _, n := range []Node{{NodeID: "1", KeyHash: key}, {NodeID: "1"}, {NodeID: "0", KeyHash: []byte{2}}} {
		if err := Admit(v, n, "1", key); err != nil {
			t.Errorf("%+v: %v", n, err)
		}
	}
}

func TestAnIncarnationIsRetiredOnce(t *testing.T) {
	var n Node
	n.Retire(1)
	n.NodeID = "1"
	n.Retire(2)
	n.Retire(3)
	if len(n.Retired) != 1 || n.Retired[0].At != 2 {
		t.Errorf("%+v", n.Retired)
	}
}

func TestMalformedFingerprints(t *testing.T) {
	digits := strings.Repeat("ab", 32)
	for _, text := range []string{digits, fingerprintPrefix + digits + "x", fingerprintPrefix + digits[2:]} {
		if _, err := ParseFingerprint(text); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}
