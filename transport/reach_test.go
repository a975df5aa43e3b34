package transport

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
)

func TestProbeOpensANewStream(t *testing.T) {
	n := newNetwork(t)
	var fault error
	cfg := n.config("a")
	cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		if fault != nil {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: fault}
		}
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	refusing := n.config("c")
	refusing.Check = func(Peer) error { return errors.New("not a member") }
	a, b, c := n.start(cfg), n.node("b"), n.start(refusing)

	b.Handle("echo", AnyPeer, echo)
	if _, err := a.Call(timeoutContext(t), "b", "echo", nil); err != nil {
		t.Fatal(err)
	}

	for _, row := range []struct {
		name, addr string
		fault      error
		want       string
	}{
		{"b", b.Addr().String(), nil, ""},
		{"c", c.Addr().String(), nil, ""},
		{"b", freeport.Addr(t), nil, "connection refused"},
		{"b", c.Addr().String(), nil, `the peer's certificate names node "c"`},
		{"b", "b.test:1", context.DeadlineExceeded, "timed out"},
		{"b", "b.test:1", &net.DNSError{Server: "resolver", IsNotFound: true}, "DNS has no such host"},
		{"b", "b.test:1", &net.DNSError{Server: "resolver", IsTimeout: true}, "the DNS lookup failed"},
	} {
		fault = row.fault
		err := a.Probe(timeoutContext(t), row.name, row.addr)
		if (err == nil) != (row.want == "") || (err != nil && !strings.HasPrefix(err.Error(), row.want)) {
			t.Errorf("%s at %s: got %v, want %q", row.name, row.addr, err, row.want)
		}
	}
}
