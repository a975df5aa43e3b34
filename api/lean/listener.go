// Package lean serves the plainest HTTP/1.1 requests in front of an http.Server, with that server's handler and at a lower cost. At the
// first request that is not plain, it hands the connection to the server for good, with every byte of that request.
//
// It promises that the handler gets the request that net/http would give it, and that its own buffers are wiped after each answer. The
// invariant that matters most: it refuses nothing and repairs nothing, so what a doubtful request means is always net/http's decision.
// DESIGN.md has the subset and what differs.
package lean

import (
	"context"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Listener serves plain requests itself, and yields the connections that need an http.Server.
type Listener struct {
	net.Listener
	server *http.Server
	takes  func(path string) bool
	track  func(net.Conn, http.ConnState)

	start    sync.Once
	handed   chan net.Conn
	failed   chan error
	closed   chan struct{}
	stopping atomic.Bool

	mu    sync.Mutex
	conns map[*conn]struct{} // guarded by mu
}

// Listen returns the listener that s is to serve in place of inner. It uses the Handler, ReadHeaderTimeout, IdleTimeout, WriteTimeout and
// ErrorLog of s, and wraps its ConnState, which hears StateNew and StateClosed once for each connection, whoever serves it.
//
// takes says which paths may be served here. An answer of unknown length is sent when the handler returns, so they cannot be streams.
func Listen(inner net.Listener, s *http.Server, takes func(path string) bool) *Listener {
	l := &Listener{Listener: inner, server: s, takes: takes, track: s.ConnState,
		handed: make(chan net.Conn), failed: make(chan error), closed: make(chan struct{}), conns: map[*conn]struct{}{}}
	if l.track == nil {
		l.track = func(net.Conn, http.ConnState) {}
	}
	s.ConnState = func(c net.Conn, state http.ConnState) {
		if state != http.StateNew {
			l.track(c, state)
		}
	}
	return l
}

// Accept returns the next connection that is handed over. Nothing is served before its first call.
func (l *Listener) Accept() (net.Conn, error) {
	l.start.Do(func() { go l.accept() })
	select {
	case c := <-l.handed:
		return c, nil
	case err := <-l.failed:
		return nil, err
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *Listener) accept() {
	for {
		accepted, err := l.Listener.Accept()
		if err != nil {
			select {
			case l.failed <- err: // the server pauses before it asks again, or closes l
				continue
			case <-l.closed:
				return
			}
		}
		c := newConn(l, accepted)
		l.track(accepted, http.StateNew)
		l.mu.Lock()
		l.conns[c] = struct{}{}
		l.mu.Unlock()
		go l.serve(c)
	}
}

func (l *Listener) serve(c *conn) {
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.conns, c)
		close(c.done)
	}()
	if rest := c.serve(); rest == nil {
		c.Close()
	} else {
		c.SetDeadline(time.Time{})
		select {
		case l.handed <- rest:
			return
		case <-l.closed:
			rest.Close()
		}
	}
	l.track(c.Conn, http.StateClosed)
}

// Close stops accepting and ends idle connections. The others end after their answers.
func (l *Listener) Close() error {
	if !l.stopping.Swap(true) {
		close(l.closed)
	}
	for _, c := range l.open() {
		if c.idle.Swap(false) {
			c.SetReadDeadline(longAgo) // closing could wait for the peer
		}
	}
	return l.Listener.Close()
}

// Drain waits, after Close, for the requests that are served here. When ctx ends it closes their connections.
func (l *Listener) Drain(ctx context.Context) {
	for _, c := range l.open() {
		select {
		case <-c.done:
		case <-ctx.Done():
			c.Close()
		}
	}
}

func (l *Listener) open() []*conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.conns))
}
