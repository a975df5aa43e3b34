package connlimit

import (
	"container/list"
	"maps"
	"net"
	"net/netip"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/internal/fairqueue"
)

const (
	// Grace is how long an unauthenticated connection has to send a request, before it is evicted first.
	Grace = 2 * time.Second
	// burstTime is how long new connections wait for active ones to finish, once the pool has no idle one to evict.
	burstTime = time.Second
	// recheckInterval keeps a flood from having every pinned connection checked for each new one.
	recheckInterval = time.Second
)

// Stats describes a Pool.
type Stats struct {
	Open, Pinned, Limit int
	Evicted, Refused    uint64

	// These count the TLS clients whose handshake the node has begun, and those that had given up by then.
	Handshakes, Abandoned uint64
}

// Pool limits the client connections of a node, on all ports together. api/door/DESIGN.md has the order of eviction and
// its reasons. A Pool is safe for concurrent use. Its methods take a connection or any wrapper with a NetConn method,
// and ignore one that was evicted.
type Pool struct {
	// Floor returns how far large requests can lower the limit; see Metered. By default they cannot. Set it before use.
	Floor func() int

	limit      func() int
	onFull     func(closed net.Addr)
	handshakes *fairqueue.Set // see AwaitHandshake

	begun, abandoned atomic.Uint64 // see Stats
	served           atomic.Uint64 // requests after which the connection stayed open
	failures         handshakeFailures

	mu                    sync.Mutex // guards the remaining fields
	open                  map[net.Conn]*entry
	pinned                map[*entry]func() bool
	queues                queues
	arrivals              list.List // the entries in the state arriving, oldest first
	rechecked             time.Time
	burstBegan, burstSeen time.Time
	evicted, refused      uint64
	excess                int // the sum of entry.excess
	shedding              shedding
}

// NewPool returns an empty Pool. It calls limit for each new connection, and onFull for each that it closes.
func NewPool(limit func() int, onFull func(closed net.Addr)) *Pool {
	return &Pool{limit: limit, Floor: limit, onFull: onFull,
		open: map[net.Conn]*entry{}, pinned: map[*entry]func() bool{},
		handshakes: fairqueue.New(handshakesPerCore*runtime.GOMAXPROCS(0), fairqueue.Unlimited),
		queues:     queues{bySource: map[netip.Prefix]*[states]queue{}}}
}

// socket returns the innermost connection. Unlike a TLS connection, it closes without waiting for the client.
func socket(conn net.Conn) net.Conn {
	for {
		wrapper, ok := conn.(interface{ NetConn() net.Conn })
		if !ok {
			return conn
		}
		conn = wrapper.NetConn()
	}
}

// capacity leaves room beside the pinned connections, even if the limit was lowered. The caller holds mu.
func (p *Pool) capacity() int {
	return max(p.limit()-p.excess/MinCost, p.Floor(), 2*len(p.pinned), 1)
}

// Add counts a new connection, and evicts another if the Pool is full. If none may be evicted, Add closes the new
// connection and returns false. It may block for up to a second.
func (p *Pool) Add(conn net.Conn) bool {
	if s := p.Stats(); s.Open >= s.Limit {
		p.recheckPinned()
	}
	e := &entry{conn: socket(conn), from: Source(conn.RemoteAddr().String()), removed: make(chan struct{}),
		opened: time.Now()}
	for p.shouldWait(e.from) {
		time.Sleep(time.Millisecond)
	}
	evicted, added := p.add(e)
	if !added {
		evicted = append(evicted, e)
	}
	p.closeAll(evicted)
	return added
}

func (p *Pool) closeAll(evicted []*entry) {
	for _, e := range evicted {
		e.conn.Close()
		p.onFull(e.conn.RemoteAddr())
	}
}

// makeRoom removes connections until a source can add n more, and reports whether it got there. The caller holds mu.
func (p *Pool) makeRoom(n int, from netip.Prefix) (evicted []*entry, ok bool) {
	for len(p.open)+n > p.capacity() {
		victim := p.queues.victim(from)
		if victim == nil {
			return evicted, false
		}
		p.remove(victim)
		p.evicted++
		evicted = append(evicted, victim)
	}
	return evicted, true
}

// shouldWait reports whether making room now would fail a request, during the first second of a burst. Waiting delays
// every address in the kernel's queue, so a flood that goes on gets no more of it.
func (p *Pool) shouldWait(from netip.Prefix) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expireArrivals()
	if len(p.open) < p.capacity() {
		return false
	}
	if victim := p.queues.victim(from); victim != nil && victim.state <= idle {
		return false
	}
	if time.Since(p.burstSeen) > burstTime {
		p.burstBegan = time.Now()
	}
	p.burstSeen = time.Now()
	return time.Since(p.burstBegan) < burstTime
}

// expireArrivals makes the connections anonymous whose Grace has passed. The caller holds mu.
func (p *Pool) expireArrivals() {
	for p.arrivals.Len() > 0 {
		oldest := p.arrivals.Front().Value.(*entry)
		if time.Since(oldest.arrivalBegan) < Grace {
			return
		}
		p.move(oldest, anonymous)
	}
}

func (p *Pool) add(e *entry) (evicted []*entry, added bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	evicted, ok := p.makeRoom(1, e.from)
	if !ok {
		p.refused++
		return evicted, false
	}

	p.open[e.conn] = e
	if c, ok := e.conn.(*meteredConn); ok {
		c.entry = e
	}
	p.move(e, arriving)
	return evicted, true
}

// move changes the state of an entry, unless it is pinned. The caller holds mu.
func (p *Pool) move(e *entry, to state) {
	if e.state == to || p.pinned[e] != nil {
		return
	}
	if e.state == arriving {
		p.arrivals.Remove(e.arrival)
	}
	if to == arriving {
		e.arrival = p.arrivals.PushBack(e)
		e.arrivalBegan = time.Now()
	}
	p.queues.move(e, to)
}

func (p *Pool) remove(e *entry) {
	p.move(e, unlisted)
	delete(p.pinned, e)
	delete(p.open, e.conn)
	if c, ok := e.conn.(*meteredConn); ok {
		c.entry = nil
	}
	p.excess -= e.excess
	close(e.removed)
}

// find returns the entry of a connection, or nil if it is not open. The caller holds mu.
func (p *Pool) find(conn net.Conn) *entry {
	conn = socket(conn)
	if c, ok := conn.(*meteredConn); ok {
		return c.entry
	}
	return p.open[conn]
}

// update calls change with mu held, if the connection is open.
func (p *Pool) update(conn net.Conn, change func(*entry)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if e := p.find(conn); e != nil {
		change(e)
		if c, ok := e.conn.(*meteredConn); ok {
			c.settled.Store(e.authenticated && e.state == busy)
		}
	}
}

// settled reports whether a connection is known to be authenticated and busy. Its request then has nothing to note
// until it ends, and need not take the lock that all connections share.
func settled(conn net.Conn) bool {
	c, ok := socket(conn).(*meteredConn)
	return ok && c.settled.Load()
}

func (p *Pool) set(conn net.Conn, ifAuthenticated, otherwise state) {
	p.update(conn, func(e *entry) {
		if e.authenticated {
			p.move(e, ifAuthenticated)
		} else {
			p.move(e, otherwise)
		}
	})
}

// Remove frees the place of a closed connection.
func (p *Pool) Remove(conn net.Conn) { p.update(conn, p.remove) }

// Receiving notes that a request has begun to arrive.
func (p *Pool) Receiving(conn net.Conn) { p.set(conn, busy, arriving) }

// Serving notes that a request has arrived completely.
func (p *Pool) Serving(conn net.Conn) {
	if !settled(conn) {
		p.set(conn, busy, busy)
	}
}

// Idle notes that the response has been sent.
func (p *Pool) Idle(conn net.Conn) {
	p.served.Add(1)
	endMessage(conn)
	p.set(conn, idle, anonymous)
}

// Authenticated notes that the current request has valid credentials.
func (p *Pool) Authenticated(conn net.Conn) {
	if !settled(conn) {
		p.update(conn, func(e *entry) { e.authenticated = true })
	}
}

// Pin exempts a connection from eviction for as long as valid returns true. Any goroutine may call valid. At most half
// of the limit can be pinned. Beyond that, Pin returns false, and the caller must close the connection.
func (p *Pool) Pin(conn net.Conn, valid func() bool) bool {
	needed := false
	p.update(conn, func(e *entry) { needed = p.pinned[e] == nil })
	if !needed || !valid() {
		return true
	}
	most := max(p.limit()/2, 1)
	if p.Stats().Pinned >= most {
		p.recheckPinned()
	}
	pinned := false
	p.update(conn, func(e *entry) {
		if len(p.pinned) >= most {
			p.refused++
			return
		}
		p.move(e, unlisted)
		p.pinned[e] = valid
		pinned = true
	})
	return pinned
}

// recheckPinned unpins the connections whose credentials are no longer valid.
func (p *Pool) recheckPinned() {
	var due map[*entry]func() bool
	p.mu.Lock()
	if time.Since(p.rechecked) >= recheckInterval {
		p.rechecked = time.Now()
		due = maps.Clone(p.pinned)
	}
	p.mu.Unlock()
	for e, valid := range due {
		if !valid() {
			p.update(e.conn, func(e *entry) {
				delete(p.pinned, e)
				p.move(e, anonymous)
			})
		}
	}
}

// Stats returns the current figures.
func (p *Pool) Stats() Stats {
	p.mu.Lock()
	defer p.mu.Unlock()
	return Stats{Open: len(p.open), Pinned: len(p.pinned), Limit: p.capacity(), Evicted: p.evicted, Refused: p.refused,
		Handshakes: p.begun.Load(), Abandoned: p.abandoned.Load()}
}
