package connlimit

import (
	"context"
	"errors"
	"net"
	"runtime"
	"time"
)

// handshakesPerCore is how many TLS handshakes may be ready to run. Together they must delay other work by less than a
// Raft timeout, even with an RSA 4096 certificate. bench/README.md has the measurements.
const handshakesPerCore = 8

// maxHandshakeWait is less than the 10 s that nodes and most clients allow for a handshake. Otherwise a long queue
// would spend every turn on a client that has given up.
const maxHandshakeWait = 8 * time.Second

var errTooManyHandshakes = errors.New("the node is busy with other TLS handshakes")

// AwaitHandshake delays the cryptography of a TLS handshake until it is the connection's turn. It fails if the
// connection is evicted first, so the Pool's limit also bounds those that wait.
//
// Go runs ready goroutines roughly in order. Without this, Raft's heartbeats would wait behind thousands of handshakes
// when all clients reconnect. A turn ends before the handshake goes on, so no client can hold one.
func (p *Pool) AwaitHandshake(ctx context.Context, conn net.Conn) error {
	var removed chan struct{}
	p.update(conn, func(e *entry) { removed = e.removed })
	if removed == nil {
		return net.ErrClosed
	}
	select {
	case p.handshakes <- struct{}{}:
		runtime.Gosched() // Go behind the work that is ready now.
		<-p.handshakes
		endMessage(conn)
		return nil
	case <-time.After(maxHandshakeWait):
		return errTooManyHandshakes
	case <-ctx.Done():
		return ctx.Err()
	case <-removed:
		return net.ErrClosed
	}
}
