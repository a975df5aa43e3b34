package testcluster

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Network carries the connections between nodes inside the test process, and can partition any pair of nodes. It
// identifies nodes by their peer addresses.
type Network struct {
	mu    sync.Mutex
	cut   map[[2]string]bool // guarded by mu; keyed by {from, to}
	conns map[*conn]struct{} // guarded by mu

	mtu, rate atomic.Int64 // 0 if there is no limit
}

type conn struct {
	net.Conn
	network  *Network
	from, to string
	stuck    atomic.Bool // A write was dropped, and TCP would deliver nothing after it.
}

// NewNetwork returns a network without partitions.
func NewNetwork() *Network {
	return &Network{cut: map[[2]string]bool{}, conns: map[*conn]struct{}{}}
}

var errCut = errors.New("the test has cut this connection")

// DialFrom returns the dial function of the node with the given peer address.
func (w *Network) DialFrom(from string) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, to string) (net.Conn, error) {
		if w.isCut(from, to) {
			return nil, errCut
		}
		raw, err := (&net.Dialer{}).DialContext(ctx, "tcp", to)
		if err != nil {
			return nil, err
		}
		c := &conn{Conn: raw, network: w, from: from, to: to}
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.cut[[2]string{from, to}] {
			raw.Close()
			return nil, errCut
		}
		w.conns[c] = struct{}{}
		return c, nil
	}
}

func (w *Network) isCut(from, to string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.cut[[2]string{from, to}]
}

// Write implements net.Conn.
func (c *conn) Write(p []byte) (int, error) {
	if mtu := c.network.mtu.Load(); c.stuck.Load() || (mtu > 0 && int64(len(p)) > mtu) {
		c.stuck.Store(true)
		return len(p), nil
	}
	if rate := c.network.rate.Load(); rate > 0 {
		<-time.After(time.Duration(len(p)) * time.Second / time.Duration(rate))
	}
	return c.Conn.Write(p)
}

// DropLarger makes a connection deliver nothing more once its dialer writes more than mtu bytes at once.
func (w *Network) DropLarger(mtu int64) { w.mtu.Store(mtu) }

// Slow limits the bytes per second that the dialer of each connection can write.
func (w *Network) Slow(rate int64) { w.rate.Store(rate) }

// Close implements net.Conn.
func (c *conn) Close() error {
	c.network.mu.Lock()
	delete(c.network.conns, c)
	c.network.mu.Unlock()
	return c.Conn.Close()
}

// Cut partitions two nodes from each other, and closes their existing connections.
func (w *Network) Cut(a, b *Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, pair := range [][2]string{{a.peer, b.peer}, {b.peer, a.peer}} {
		w.cut[pair] = true
		for c := range w.conns {
			if c.from == pair[0] && c.to == pair[1] {
				c.Conn.Close()
			}
		}
	}
}

// Block refuses new connections between two nodes, as a new firewall rule does. Existing connections go on.
func (w *Network) Block(a, b *Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cut[[2]string{a.peer, b.peer}] = true
	w.cut[[2]string{b.peer, a.peer}] = true
}

// Isolate partitions a node from all other nodes.
func (w *Network) Isolate(n *Node) {
	for _, other := range n.c.Nodes {
		if other != n {
			w.Cut(n, other)
		}
	}
}

// Heal removes all partitions and limits.
func (w *Network) Heal() {
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.cut)
	w.mtu.Store(0)
	w.rate.Store(0)
	for c := range w.conns {
		if c.stuck.Load() {
			c.Conn.Close()
		}
	}
}

func newTestLogger(w io.Writer) *slog.Logger {
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelDebug}))
}
