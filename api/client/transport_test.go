package client

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestCallersThatGiveUpLeaveOneHandshake(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	var accepted atomic.Int32
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			accepted.Add(1)
			defer conn.Close()
		}
	}()

	c, err := New(Config{Addrs: []string{"https://" + l.Addr().String()}, Attempts: 1})
	if err != nil {
		t.Fatal(err)
	}
	const calls = 20
	for range calls {
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Millisecond)
		_, _ = c.Encrypt(ctx, &kms.EncryptRequest{KeyID: "alias/app"})
		cancel()
	}

	if got := accepted.Load(); got > calls/4 {
		t.Errorf("%d calls began %d handshakes with a silent node", calls, got)
	}
}

// frozenBackends stands for a load balancer that passes its first connections to a node that does not respond.
type frozenBackends struct {
	net.Listener
	t    *testing.T
	left int
}

func (l *frozenBackends) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if l.left--; err != nil || l.left < 0 {
			return conn, err
		}
		l.t.Cleanup(func() { conn.Close() })
	}
}

func TestFrozenNodeBehindABalancerDoesNotHoldUpOtherCalls(t *testing.T) {
	t.Parallel()
	node := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "{}")
	}))
	node.Listener = &frozenBackends{node.Listener, t, 2}
	node.StartTLS()
	defer node.Close()
	trust := node.Client().Transport.(*http.Transport).TLSClientConfig
	c, err := New(Config{Addrs: []string{node.URL}, Attempts: 1, TLS: trust})
	if err != nil {
		t.Fatal(err)
	}
	write := func(limit time.Duration) error {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		_, err := c.CreateKey(ctx, &kms.CreateKeyRequest{})
		return err
	}

	for range 2 {
		if write(200*time.Millisecond) == nil {
			t.Fatal("a call to the frozen node succeeded")
		}
	}
	if err := write(handshakeTimeout - time.Second); err != nil {
		t.Errorf("got %v, want a new connection before the frozen one times out", err)
	}
}
