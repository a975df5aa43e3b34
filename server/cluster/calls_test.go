package cluster

import (
	"bytes"
	"context"
	"testing"

	"github.com/lockstep-kms/lockstep/server/cluster/propose"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// FuzzMessages decodes arbitrary bytes as each type of message between nodes. Anything that decodes must survive a
// round trip.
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
		checkRoundTrip[statusAnswer](t, b)
		checkRoundTrip[pollRequest](t, b)
		checkRoundTrip[pollAnswer](t, b)
		checkRoundTrip[termAnswer](t, b)
		checkRoundTrip[[][]byte](t, b)
		checkRoundTrip[[]propose.Result](t, b)
		checkRoundTrip[uint64](t, b)
		checkRoundTrip[openedAnswer](t, b)
		checkRoundTrip[[]string](t, b)
		checkRoundTrip[[]Member](t, b)
		checkRoundTrip[adminRequest](t, b)
		checkRoundTrip[levelAnswer](t, b)
		checkRoundTrip[Levels](t, b)
	})
}

func checkRoundTrip[T any](t *testing.T, b []byte) {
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

// A response that cannot be decoded leaves the outcome on the leader unknown.
func TestUndecodableAnswerIsUnknown(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start()
		leader := c.settled()
		leader.transport.Handle("test.garbage", transport.AnyPeer,
			func(context.Context, transport.Peer, []byte) ([]byte, error) {
				return []byte{0xff}, nil
			})
		_, err := rpc.Call[[]propose.Result](context.Background(), c.follower().transport, leader.name, "test.garbage",
			empty{})
		if err == nil || rpc.KindOf(err) != "" || transport.NeverRan(err) || !rpc.Retryable(err) {
			t.Fatalf("%v, of kind %q", err, rpc.KindOf(err))
		}
	})
}

// A leadership is cancelled before it is unpublished, so that becomeReady cannot publish it again.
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
