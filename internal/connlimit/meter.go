package connlimit

import (
	"errors"
	"net"
	"net/netip"
	"sync/atomic"
)

// The memory of a TLS connection. A request that is not small borrows large buffers until it ends, which a client can
// delay. Those of TLS do not shrink afterwards.
const (
	MinCost = 40 << 10
	MaxCost = 128 << 10

	smallRequest = 4 << 10  // Up to this many bytes, a request fits into MinCost.
	largeRequest = 64 << 10 // Beyond this many bytes, the doors limit the number of requests.
)

// Metered returns a listener whose connections count toward the limit by the size of their requests.
func (p *Pool) Metered(l net.Listener) net.Listener { return meteredListener{l, p} }

type meteredListener struct {
	net.Listener
	pool *Pool
}

// Accept implements net.Listener.
func (l meteredListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &meteredConn{Conn: conn, pool: l.pool}, nil
}

type meteredConn struct {
	net.Conn
	pool     *Pool
	entry    *entry       // guarded by pool.mu; saves each request two lookups in pool.open
	received atomic.Int64 // bytes since the last response
	largest  atomic.Int64 // size of the largest request that has ended, up to largeRequest
	settled  atomic.Bool  // see the function settled
	greeted  atomic.Bool  // A ClientHello has arrived.
}

// Read implements net.Conn.
func (c *meteredConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if size := c.received.Add(int64(n)); size > smallRequest && size-int64(n) <= smallRequest {
		c.pool.charge(c, MaxCost-MinCost)
	}
	return n, err
}

// endMessage notes that a request or a ClientHello on a connection has been dealt with.
func endMessage(conn net.Conn) {
	c, ok := socket(conn).(*meteredConn)
	if !ok {
		return
	}
	if size := min(c.received.Swap(0), largeRequest); size > smallRequest {
		size = max(size, c.largest.Load())
		c.largest.Store(size)
		c.pool.charge(c, int(size*(MaxCost-MinCost)/largeRequest))
	}
}

// CloseWrite lets net/http deliver an error to a client that is still sending.
func (c *meteredConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// charge sets how much a connection costs beyond MinCost, and evicts the connections for which that leaves no room.
func (p *Pool) charge(conn net.Conn, excess int) {
	var evicted []*entry
	p.update(conn, func(e *entry) {
		p.excess += excess - e.excess
		e.excess = excess
		evicted, _ = p.makeRoom(0, netip.Prefix{}) // on behalf of no source, so that busy ones can go too
	})
	p.closeAll(evicted)
}
