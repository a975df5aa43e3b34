package client

import (
	"context"
	"net"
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
