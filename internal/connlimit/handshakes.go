package connlimit

import (
	"context"
	"errors"
	"io"
	"net"
	"runtime"
	"syscall"
	"time"

	"github.com/lockstep-kms/lockstep/internal/fairqueue"
	"github.com/lockstep-kms/lockstep/internal/platform"
)

// handshakesPerCore is how many TLS handshakes may be ready to run. Together they must delay other work by less than a
// Raft timeout, even with an RSA 4096 certificate. bench/README.md has the measurements.
const handshakesPerCore = 8

// maxHandshakeWait is less than the 10 s that nodes and most clients allow for a handshake.
const maxHandshakeWait = 8 * time.Second

var errTooManyHandshakes = errors.New("the node is busy with other TLS handshakes")

// AwaitHandshake delays the cryptography of a TLS handshake until it is the connection's turn. It fails if the
// client gives up or the connection is evicted first, so the Pool's limit also bounds those that wait.
//
// Go runs ready goroutines roughly in order. Without this, Raft's heartbeats would wait behind thousands of handshakes
// when all clients reconnect. A turn ends before the handshake goes on, so no client can hold one.
func (p *Pool) AwaitHandshake(ctx context.Context, conn net.Conn) error {
	var removed chan struct{}
	p.update(conn, func(e *entry) { removed = e.removed })
	if removed == nil {
		return net.ErrClosed
	}

	turn := p.handshakes.Join("", "", fairqueue.Unlimited)
	err := awaitTurn(ctx, turn, removed)
	if err != nil {
		turn.Leave()
		return err
	}
	if turn.Queued() && hasHungUp(conn) {
		turn.Abandon()
		return io.EOF
	}

	runtime.Gosched() // Go behind the work that is ready now.
	turn.Leave()
	endMessage(conn)
	return nil
}

func awaitTurn(ctx context.Context, turn *fairqueue.Turn, removed <-chan struct{}) error {
	select {
	case <-turn.Ready():
		return nil
	case <-time.After(maxHandshakeWait):
		return errTooManyHandshakes
	case <-ctx.Done():
		return ctx.Err()
	case <-removed:
		return net.ErrClosed
	}
}

// hasHungUp reports whether the client is known to have closed a connection from which nothing is being read.
func hasHungUp(conn net.Conn) (closed bool) {
	conn = socket(conn)
	if metered, ok := conn.(*meteredConn); ok {
		conn = metered.Conn
	}

	tcp, ok := conn.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := tcp.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) { closed = platform.AtEOF(fd) })
	}

	return closed || err != nil
}
