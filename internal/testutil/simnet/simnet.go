// Package simnet is a network for the simulated time of a testing/synctest bubble. Its connections behave like TCP's: bytes arrive in
// order or not at all, a lost packet is a pause, and a cut link holds back what was sent until it is healed.
//
// Write never waits: crypto/tls holds a mutex meanwhile, and time stands still while a goroutine waits for a mutex.
package simnet

import (
	"context"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Network connects hosts. An address is a host, with or without ":port".
type Network struct {
	mu        sync.Mutex // guards everything here and in the connections; never held while waiting
	rng       *rand.Rand
	listeners map[string]*listener
	hosts     map[string]*host
	ways      map[[2]string]*way
	conns     map[*conn]bool
}

// Link is what happens to packets in one direction. The zero value delivers them within a millisecond.
type Link struct {
	Cut   bool
	Delay time.Duration // at most, in addition
	Loss  int           // percent
}

type host struct {
	dead   bool // its process is gone: connections are refused
	silent bool // nothing comes or goes
}

// way is one direction between two hosts.
type way struct {
	Link
	from, to *host
}

func (w *way) blocked() bool { return w.Cut || w.from.silent || w.to.silent }

const retransmit = 200 * time.Millisecond // Linux's shortest

// New returns a network whose delays and losses follow from seed.
func New(seed uint64) *Network {
	return &Network{rng: rand.New(rand.NewPCG(seed, 1)), listeners: map[string]*listener{}, hosts: map[string]*host{},
		ways: map[[2]string]*way{}, conns: map[*conn]bool{}}
}

func (n *Network) host(name string) *host {
	if n.hosts[name] == nil {
		n.hosts[name] = &host{}
	}
	return n.hosts[name]
}

func (n *Network) way(from, to string) *way {
	key := [2]string{from, to}
	if n.ways[key] == nil {
		n.ways[key] = &way{from: n.host(from), to: n.host(to)}
	}
	return n.ways[key]
}

// travel is how long a packet takes.
func (n *Network) travel(w *way) time.Duration {
	d := 200*time.Microsecond + time.Duration(n.rng.Int64N(int64(800*time.Microsecond+w.Delay)))
	for again := retransmit; w.Loss > 0 && again < time.Minute && n.rng.IntN(100) < w.Loss; again *= 2 {
		d += again
	}
	return d
}

// change runs f and has all readers look again.
func (n *Network) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	for c := range n.conns {
		c.arm()
	}
}

// Set sets the link from one host to another.
func (n *Network) Set(from, to string, l Link) { n.change(func() { n.way(from, to).Link = l }) }

// Silence has a host neither hear nor say anything, or ends that.
func (n *Network) Silence(name string, silent bool) {
	n.change(func() { n.host(name).silent = silent })
}

// Reset breaks the connections of a host. What it has sent arrives first.
func (n *Network) Reset(name string) { n.change(func() { n.reset(n.host(name)) }) }

func (n *Network) reset(h *host) {
	for c := range n.conns {
		if c.out.from == h {
			c.close(syscall.ECONNRESET)
		}
	}
}

// Crash is Reset for a host whose process dies. It has no connections until Revive.
func (n *Network) Crash(name string) {
	n.change(func() {
		n.host(name).dead = true
		n.reset(n.host(name))
	})
}

// Revive ends a crash and a silence.
func (n *Network) Revive(name string) { n.change(func() { *n.host(name) = host{} }) }

// Listen accepts connections at an address.
func (n *Network) Listen(addr string) net.Listener {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := &listener{net: n, addr: address(addr), accepted: make(chan *conn, 128), done: make(chan struct{})}
	n.listeners[addr] = l
	return l
}

// Dial connects a host to an address. It is refused where nobody listens, and keeps trying while the way there or back is cut.
func (n *Network) Dial(ctx context.Context, from, addr string) (net.Conn, error) {
	to, _, _ := strings.Cut(addr, ":")
	for {
		n.mu.Lock()
		there, back := n.way(from, to), n.way(to, from)
		trip, cut := n.travel(there)+n.travel(back), (there.blocked() || back.blocked()) && !there.from.dead
		n.mu.Unlock()
		if cut {
			trip = retransmit
		}
		select {
		case <-time.After(trip):
		case <-ctx.Done():
			return nil, dialError(addr, ctx.Err())
		}
		if !cut {
			return n.connect(from, addr, there, back)
		}
	}
}

func dialError(addr string, err error) error {
	return &net.OpError{Op: "dial", Net: "tcp", Addr: address(addr), Err: err}
}

func (n *Network) connect(from, addr string, there, back *way) (net.Conn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[addr]
	if l == nil || there.from.dead || there.to.dead || len(l.accepted) == cap(l.accepted) {
		return nil, dialError(addr, syscall.ECONNREFUSED)
	}
	near := &conn{net: n, out: there, addr: address(from + ":1"), alarm: time.NewTimer(0)}
	far := &conn{net: n, out: back, addr: l.addr, alarm: time.NewTimer(0), peer: near}
	near.peer = far
	n.conns[near], n.conns[far] = true, true
	l.accepted <- far
	return near, nil
}

type listener struct {
	net      *Network
	addr     address
	accepted chan *conn
	done     chan struct{}
	once     sync.Once
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *listener) Close() error {
	l.once.Do(func() {
		l.net.mu.Lock()
		defer l.net.mu.Unlock()
		close(l.done)
		if l.net.listeners[string(l.addr)] == l {
			delete(l.net.listeners, string(l.addr))
		}
		for {
			select {
			case c := <-l.accepted:
				c.close(syscall.ECONNRESET)
			default:
				return
			}
		}
	})
	return nil
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return l.addr }

type address string

func (address) Network() string  { return "simulated" }
func (a address) String() string { return string(a) }
