package door

import (
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/lockstep-kms/lockstep/internal/connlimit"
	"github.com/lockstep-kms/lockstep/kms"
)

// Gate lets a number of requests through at a time. A request belongs inside once its body is read and
// not before: who sends slowly, or says nothing of itself yet, must not keep out who is ready.
type Limiter struct {
	limit   int64
	inside  atomic.Int64
	refused atomic.Uint64
	reserve connections // see Door.Enter
}

// NewGate returns a gate for limit requests at a time.
func NewLimiter(limit int) *Limiter {
	return &Limiter{limit: int64(limit), reserve: connections{limit: limit / 2, each: limit / 16, source: map[netip.Prefix]int{}}}
}

// Enter reports whether a place is free; if so, Leave must follow. Requests use Door.Enter.
func (g *Limiter) Acquire() bool {
	if g.inside.Add(1) <= g.limit {
		return true
	}
	g.inside.Add(-1)
	return false
}

// Place is what a request has in a Gate.
type Slot interface{ Release() }

// Enter is g.Enter with a reserve, so that a source that fills the gate does not keep out the others: there are half as many places
// again, and one source gets an eighth of those. It returns nil if there is no place.
func (d *Door) Acquire(g *Limiter, q *http.Request) Slot {
	if g.Acquire() {
		return g
	}
	p := reserved{g, connlimit.Source(d.Source(q))}
	if g.reserve.add(p.from) {
		return p
	}
	p.Release()
	g.refused.Add(1)
	return nil
}

type reserved struct {
	limiter *Limiter
	from    netip.Prefix
}

// Leave implements Place.
func (p reserved) Release() { p.limiter.reserve.remove(p.from) }

// Inside returns how many requests are inside.
func (g *Limiter) Inside() int { return int(min(g.inside.Load(), g.limit)) }

// Refused returns how many requests were not let in.
func (g *Limiter) Refused() uint64 { return g.refused.Load() }

// Busy is the refusal of a request that a gate did not let in.
func Busy() error {
	return kms.Errorf(kms.CodeThrottled, "The node is busy: it serves as many requests as it may. Try again later, or another node.")
}

// Limit returns how many requests it lets through at a time.
func (g *Limiter) Limit() int { return int(g.limit) }

// Leave ends what Enter began.
func (g *Limiter) Release() { g.inside.Add(-1) }

// connections bounds a number of connections, in all and for each source, so that one source
// cannot take them all.
type connections struct {
	limit, each int

	mu     sync.Mutex
	all    int                  // guarded by mu
	source map[netip.Prefix]int // guarded by mu: no zero values
}

// track is an http.Server's ConnState: it closes a new connection that is one too many. The server
// calls it once with StateNew and once with StateClosed for each.
func (c *connections) track(conn net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		if !c.add(source(conn)) {
			conn.Close()
		}
	case http.StateClosed:
		c.remove(source(conn))
	}
}

// add counts a connection and reports whether it is within the limits.
func (c *connections) add(from netip.Prefix) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all++
	c.source[from]++
	return c.all <= c.limit && c.source[from] <= c.each
}

func (c *connections) remove(from netip.Prefix) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all--
	if c.source[from]--; c.source[from] == 0 {
		delete(c.source, from)
	}
}

func source(conn net.Conn) netip.Prefix { return connlimit.Source(conn.RemoteAddr().String()) }
