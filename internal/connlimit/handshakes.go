package connlimit

import (
	"context"
	"errors"
	"fmt"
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

var (
	errTooManyHandshakes = errors.New("the node is busy with other TLS handshakes")
	errAbandoned         = fmt.Errorf("the client has given up: %w", io.EOF)
)

// ForTLS is like Metered, and belongs below TLS. It accepts only as fast as the node can work, and drops connections
// whose client has already given up. A plain HTTP client may close its side after a request, so it needs Metered.
func (p *Pool) ForTLS(l net.Listener) net.Listener {
	return p.Metered(&screenedListener{Listener: l, pool: p})
}

// A port accepts one connection per yield, so that a handshake ends soon after it begins. A yield behind many requests
// takes long, so the port then accepts more. Otherwise it would miss the checks of load balancers.
const (
	requestsPerAccept = 16
	maxAccepts        = 8 // between two yields
)

type screenedListener struct {
	net.Listener
	pool   *Pool
	left   uint64 // accepts before the next yield
	served uint64 // pool.served at the last yield
}

// Accept implements net.Listener, for one caller at a time.
func (l *screenedListener) Accept() (net.Conn, error) {
	for {
		if l.left == 0 {
			runtime.Gosched() // A backlog stays in the kernel, where a client that leaves costs almost nothing.
			served := l.pool.served.Load()
			l.left = min(1+(served-l.served)/requestsPerAccept, maxAccepts)
			l.served = served
		}
		l.left--
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}

		closed, hasSent := hungUp(conn)
		if !closed {
			return conn, nil
		}
		if hasSent { // The checks of load balancers send nothing.
			l.pool.abandoned.Add(1)
		}
		conn.Close()
	}
}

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
	if closed, _ := hungUp(conn); closed {
		turn.Abandon()
		p.abandoned.Add(1)
		socket(conn).Close() // Otherwise TLS would send an alert.
		return errAbandoned
	}
	if err != nil {
		turn.Leave()
		return err
	}

	p.begun.Add(1)
	runtime.Gosched() // Go behind the work that is ready now.
	turn.Leave()
	if c, ok := socket(conn).(*meteredConn); ok {
		c.greeted.Store(true)
	}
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

// hungUp is platform.HungUp for a connection from which nothing is being read.
func hungUp(conn net.Conn) (closed, unread bool) {
	conn = socket(conn)
	if metered, ok := conn.(*meteredConn); ok {
		conn = metered.Conn
	}

	tcp, ok := conn.(syscall.Conn)
	if !ok {
		return false, false
	}
	if raw, err := tcp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { closed, unread = platform.HungUp(fd) }) // It fails after an eviction.
	}
	return closed, unread
}
