// Package simnet simulates a network inside a testing/synctest bubble. Its connections behave like TCP: bytes arrive in
// order or not at all, a lost packet causes a delay, and a cut link holds back the data until the link is healed.
//
// Write never blocks, because crypto/tls holds a mutex during the call, and simulated time does not advance while a
// goroutine waits for a mutex.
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

// Network connects hosts. An address is a host name, optionally followed by ":port".
type Network struct {
	mu         sync.Mutex // guards all fields here and in the connections; never held while waiting
	rng        *rand.Rand
	listeners  map[string]*listener
	hosts      map[string]*host
	directions map[[2]string]*direction
	conns      map[*conn]bool
}

// Link describes the faults in one direction. The zero value delivers packets within a millisecond.
type Link struct {
	Cut   bool
	Delay time.Duration // maximum additional delay
	Loss  int           // percentage of packets that are lost

	Latency time.Duration // added to every packet
	// Rate is the bandwidth in kbit/s, or 0 for no limit. All links with a rate that leave one host share one queue,
	// which is first in, first out, and never full.
	Rate int
}

type host struct {
	dead   bool // the process has crashed, so connections are refused
	silent bool // the host neither sends nor receives

	busyUntil time.Time // when the queue of its links with a rate is empty
}

// direction is the path from one host to another.
type direction struct {
	Link
	from, to *host
}

func (w *direction) blocked() bool { return w.Cut || w.from.silent || w.to.silent }

const retransmitTimeout = 200 * time.Millisecond // Linux's minimum retransmission timeout

// New returns a network whose random delays and losses are determined by seed.
func New(seed uint64) *Network {
	return &Network{rng: rand.New(rand.NewPCG(seed, 1)), listeners: map[string]*listener{}, hosts: map[string]*host{},
		directions: map[[2]string]*direction{}, conns: map[*conn]bool{}}
}

func (n *Network) host(name string) *host {
	if n.hosts[name] == nil {
		n.hosts[name] = &host{}
	}
	return n.hosts[name]
}

func (n *Network) direction(from, to string) *direction {
	key := [2]string{from, to}
	if n.directions[key] == nil {
		n.directions[key] = &direction{from: n.host(from), to: n.host(to)}
	}
	return n.directions[key]
}

// travelTime returns how long a packet takes, including retransmissions.
func (n *Network) travelTime(w *direction) time.Duration {
	d := w.Latency + 200*time.Microsecond + time.Duration(n.rng.Int64N(int64(800*time.Microsecond+w.Delay)))
	for again := retransmitTimeout; w.Loss > 0 && again < time.Minute && n.rng.IntN(100) < w.Loss; again *= 2 {
		d += again
	}
	return d
}

// queueTime adds data of the given size to the queue of a link, and returns the time until it has been sent.
func (w *direction) queueTime(bytes int) time.Duration {
	if w.Rate == 0 {
		return 0
	}
	wait := max(0, time.Until(w.from.busyUntil)) + time.Duration(bytes)*8*time.Millisecond/time.Duration(w.Rate)
	w.from.busyUntil = time.Now().Add(wait)
	return wait
}

// change runs f under the lock. It then recomputes when each waiting reader wakes up, because f may have cut or healed
// a link.
func (n *Network) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	for c := range n.conns {
		c.resetAlarm()
	}
}

// Set sets the link from one host to another.
func (n *Network) Set(from, to string, l Link) { n.change(func() { n.direction(from, to).Link = l }) }

// Silence stops a host from sending and receiving, or lets it resume if silent is false.
func (n *Network) Silence(name string, silent bool) {
	n.change(func() { n.host(name).silent = silent })
}

// Reset breaks a host's connections. Data that the host has already sent is delivered first.
func (n *Network) Reset(name string) { n.change(func() { n.reset(n.host(name)) }) }

func (n *Network) reset(h *host) {
	for c := range n.conns {
		if c.out.from == h {
			c.close(syscall.ECONNRESET)
		}
	}
}

// Crash is like Reset, for a host whose process dies. The host has no connections until Revive is called.
func (n *Network) Crash(name string) {
	n.change(func() {
		n.host(name).dead = true
		n.reset(n.host(name))
	})
}

// Revive undoes Crash and Silence.
func (n *Network) Revive(name string) { n.change(func() { *n.host(name) = host{} }) }

// Listen accepts connections at an address.
func (n *Network) Listen(addr string) net.Listener {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := &listener{net: n, addr: address(addr), accepted: make(chan *conn, 128), done: make(chan struct{})}
	n.listeners[addr] = l
	return l
}

// Dial connects a host to an address. The connection is refused if nothing listens there. Dial keeps trying while
// either direction is cut.
func (n *Network) Dial(ctx context.Context, from, addr string) (net.Conn, error) {
	to, _, _ := strings.Cut(addr, ":")
	for {
		n.mu.Lock()
		there, back := n.direction(from, to), n.direction(to, from)
		trip, cut := n.travelTime(there)+n.travelTime(back), (there.blocked() || back.blocked()) && !there.from.dead
		trip += there.queueTime(0) + back.queueTime(0)
		n.mu.Unlock()
		if cut {
			trip = retransmitTimeout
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

func (n *Network) connect(from, addr string, there, back *direction) (net.Conn, error) {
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
