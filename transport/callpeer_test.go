package transport

import (
	"errors"
	"testing"
)

func TestCallAtUsesOnlyItsAddress(t *testing.T) {
	n := newNetwork(t)
	a, b := n.node("a"), n.node("b")
	b.Handle("echo", AnyPeer, echo)
	if _, err := a.Call(timeoutContext(t), "b", "echo", nil); err != nil {
		t.Fatal(err)
	}
	if _, err := a.CallAt(timeoutContext(t), "b", a.Addr().String(), "echo", nil, nil); err == nil {
		t.Error("got a response over the connection to another address")
	}

	n.setAddr("b", "elsewhere.test:1")
	if _, err := a.CallAt(timeoutContext(t), "b", b.Addr().String(), "echo", nil, nil); err != nil {
		t.Errorf("got %v, want a response at the given address", err)
	}
}

// Nothing is sent to a peer that the caller does not accept, on either a new or an existing connection.
func TestCallPeer(t *testing.T) {
	nodes := newNetwork(t).nodes("a", "b")
	a, b := nodes[0], nodes[1]
	b.Handle("echo", AnyPeer, echo)
	ctx := timeoutContext(t)
	no := errors.New("not to you")
	var seen Peer
	for _, verdict := range []error{no, nil, no} {
		answer, err := a.CallPeer(ctx, "b", "echo", []byte("x"), func(p Peer) error { seen = p; return verdict })
		if !errors.Is(err, verdict) || verdict != nil && !NeverRan(err) || verdict == nil && string(answer) != "x" {
			t.Errorf("%q, %v, when the verdict is %v", answer, err, verdict)
		}
	}
	if seen.Name != "b" || seen.DialedAt != b.Addr().String() || seen.KeyHash == ([32]byte{}) || b.Stats().CallsServed != 1 {
		t.Errorf("peer %+v, %d calls served", seen, b.Stats().CallsServed)
	}
}
