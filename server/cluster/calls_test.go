package cluster

import (
	"bytes"
	"context"
	"testing"

	"github.com/lockstep-kms/lockstep/server/cluster/propose"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// FuzzMessages decodes bytes as every message between nodes. What decodes has
// to survive being encoded and decoded again.
func FuzzMessages(f *testing.F) {
	f.Add([]byte{})
	for _, v := range []any{
		statusAnswer{NodeID: "a", List: "b", HasState: true, Leader: "c"},
		pollRequest{Bound: 60000, Sealed: true, Applied: 7, Trouble: "t", CheckIndex: 3, CheckDigest: make([]byte, 32), Quarantined: true},
		pollAnswer{Index: 9, Median: 10, Verdict: verdict{Index: 3, Majority: make([]byte, 32), Split: true}},
		termAnswer{NodeID: "a", Term: 4, Wall: 5},
		[][]byte{{1, 2}, {3}}, []propose.Result{{Status: 1, Index: 2}, {Kind: rpc.KindSplit, Msg: "m"}},
		uint64(5), openedAnswer{NodeID: "a", Sealed: true}, []string{"a"},
		[]Member{{ID: "1", Name: "a"}}, adminRequest{Remove: true, Name: "a"},
		levelAnswer{NodeID: "a", Level: 2}, Levels{Level: 1, Next: 2, Waiting: []string{"a"}, Due: 4, Reason: "r"},
	} {
		f.Add(rpc.Encode(v))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		again[statusAnswer](t, b)
		again[pollRequest](t, b)
		again[pollAnswer](t, b)
		again[termAnswer](t, b)
		again[[][]byte](t, b)
		again[[]propose.Result](t, b)
		again[uint64](t, b)
		again[openedAnswer](t, b)
		again[[]string](t, b)
		again[[]Member](t, b)
		again[adminRequest](t, b)
		again[levelAnswer](t, b)
		again[Levels](t, b)
	})
}

func again[T any](t *testing.T, b []byte) {
	v, err := rpc.Decode[T](b)
	if err != nil {
		return
	}
	first := rpc.Encode(v)
	w, err := rpc.Decode[T](first)
	if err != nil || !bytes.Equal(first, rpc.Encode(w)) {
		t.Fatalf("%T: %x decodes, but not what it is encoded to: %v", v, b, err)
	}
}

// An answer that does not decode says nothing of what the leader did.
func TestUndecodableAnswerIsUnknown(t *testing.T) {
	c := newCluster(t, names(3)...)
	c.start()
	leader := c.settled()
	leader.transport.Handle("test.garbage", func(context.Context, transport.Peer, []byte) ([]byte, error) { return []byte{0xff}, nil })
	_, err := rpc.Call[[]propose.Result](context.Background(), c.follower().transport, leader.name, "test.garbage", empty{})
	if err == nil || rpc.KindOf(err) != "" || transport.NeverRan(err) || !rpc.Elsewhere(err) {
		t.Fatalf("%v, of kind %q", err, rpc.KindOf(err))
	}
}

// A leadership is cancelled before it is taken out of sight, so that becomeReady cannot put it back.
func TestDepose(t *testing.T) {
	r := &Node{}
	g := &leadership{}
	inSight := false
	g.cancel = func() { inSight = r.leadership.Load() == g }
	r.leadership.Store(g)
	r.endLeadership(g)
	if !inSight || r.leadership.Load() != nil {
		t.Fatalf("in sight when cancelled %v, afterwards %v", inSight, r.leadership.Load() != nil)
	}
}
