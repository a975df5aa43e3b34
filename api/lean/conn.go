package lean

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"
)

// longAgo is a deadline in the past, which interrupts a blocked read.
var longAgo = time.Unix(1, 0)

// conn is a connection that this package serves, until it closes or is handed to net/http. Its fields belong to the
// goroutine that runs serve, and the worker that it waits for. Only idle and done are also used by others.
type conn struct {
	net.Conn
	l *Listener
	// idle is true while the connection waits for a request. Both serve and Listener.Close swap it to false. If serve
	// is first, it serves the request. If Close is first, the connection ends.
	idle atomic.Bool
	done chan struct{}

	ctx      context.Context
	remote   string
	tls      *tls.ConnectionState
	in       input
	response responseWriter
	rest     net.Conn // set if net/http is to continue
}

func newConn(l *Listener, accepted net.Conn) *conn {
	c := &conn{Conn: accepted, l: l, done: make(chan struct{})}
	c.in.conn, c.in.header = accepted, http.Header{}
	c.response = responseWriter{conn: accepted, header: http.Header{}}
	return c
}

// serve serves requests for as long as they are simple enough for this package. It returns the connection that net/http
// should continue with, or nil if the connection should be closed.
func (c *conn) serve() net.Conn {
	defer c.recoverPanic()
	defer func() { c.in.drop(len(c.in.bytes)) }()

	s := c.l.server
	serveNext := c.asJob(c.serveNext) // Making a job allocates, so all requests share this one.
	open := c.l.workers.run(c.asJob(c.open))
	for limit := s.ReadHeaderTimeout; open && c.awaitIdle(limit, c.in.begin); limit = s.IdleTimeout {
		open = c.l.workers.run(serveNext)
	}
	return c.rest
}

// asJob prepares a step for a worker. The step reports whether this package goes on serving the connection. A panic
// ends the connection.
func (c *conn) asJob(step func() bool) func() bool {
	return func() bool {
		defer c.recoverPanic() // Only here does the stack show the handler.
		return step()
	}
}

func (c *conn) recoverPanic() {
	if p := recover(); p != nil && p != http.ErrAbortHandler && c.l.server.ErrorLog != nil {
		// The panic value is left out, because it may contain request data.
		c.l.server.ErrorLog.Printf("panic serving %s\n%s", c.remote, debug.Stack())
	}
}

// open prepares the connection for its first request.
func (c *conn) open() bool {
	s := c.l.server
	c.ctx = context.WithValue(context.Background(), http.LocalAddrContextKey, c.LocalAddr())
	if s.ConnContext != nil {
		c.ctx = s.ConnContext(c.ctx, c.Conn)
	}
	c.remote = c.RemoteAddr().String()
	secured, ok := c.Conn.(*tls.Conn)
	if !ok {
		return true
	}
	if c.awaitIdle(s.ReadHeaderTimeout, secured.Handshake) {
		c.tls = new(secured.ConnectionState())
		if p := c.tls.NegotiatedProtocol; p == "" || p == "http/1.1" {
			return true
		}
	}
	c.rest = secured // After a failed handshake, the tls.Conn reports the same error to net/http.
	return false
}

// serveNext reads and serves the request that has begun to arrive.
func (c *conn) serveNext() bool {
	c.l.connStateHook(c.Conn, http.StateActive)
	if !c.in.read() || !c.l.servesPath(c.in.request.URL.Path) {
		c.rest = c.rewind()
		return false
	}
	if !c.serveRequest() {
		return false
	}
	c.l.connStateHook(c.Conn, http.StateIdle)
	return true
}

// awaitIdle marks the connection as idle while it runs the function step. It reports whether to continue serving.
func (c *conn) awaitIdle(limit time.Duration, step func() error) bool {
	c.SetDeadline(deadlineAfter(time.Now(), limit)) // Set both deadlines, because a TLS read may also write.
	c.idle.Store(true)
	return !c.l.stopping.Load() && step() == nil && c.idle.Swap(false)
}

func deadlineAfter(now time.Time, limit time.Duration) time.Time {
	if limit == 0 {
		return time.Time{}
	}
	return now.Add(limit)
}

// serveRequest responds to the request that was read, and reports whether another request may follow.
func (c *conn) serveRequest() bool {
	c.SetWriteDeadline(deadlineAfter(time.Now(), c.l.server.WriteTimeout))
	ctx := &requestContext{conn: c.Conn}
	ctx.Context, ctx.cancel = context.WithCancel(c.ctx)
	q := &c.in.request
	*q = *q.WithContext(ctx)
	q.RemoteAddr, q.TLS = c.remote, c.tls
	c.response.begin()
	defer func() {
		c.response.end()
		c.in.end()
		c.in.bytes = append(c.in.bytes, ctx.end()...)
	}()
	c.l.server.Handler.ServeHTTP(&c.response, q)
	return c.response.send(c.l.stopping.Load())
}

// requestContext is the context of a request, and is canceled when the client disconnects. Detecting a disconnect costs
// a goroutine and a read, so detection starts only watchDelay after the first call of Done or Err. Most handlers call
// neither method, and most requests that change the state finish within the delay.
type requestContext struct {
	context.Context
	cancel    context.CancelFunc
	conn      net.Conn
	once      sync.Once
	timer     *time.Timer // nil until Done or Err is called
	readAhead chan []byte
}

// watchDelay is how long a requestContext waits before it starts to watch for a disconnect.
const watchDelay = 100 * time.Millisecond

// Done implements context.Context.
func (w *requestContext) Done() <-chan struct{} {
	w.once.Do(w.startWatching)
	return w.Context.Done()
}

// Err implements context.Context.
func (w *requestContext) Err() error {
	w.once.Do(w.startWatching)
	return w.Context.Err()
}

func (w *requestContext) startWatching() {
	w.readAhead = make(chan []byte, 1)
	w.conn.SetReadDeadline(time.Time{})
	w.timer = time.AfterFunc(watchDelay, func() {
		next := make([]byte, 1)
		n, err := w.conn.Read(next)
		if err != nil {
			w.cancel()
		}
		w.readAhead <- next[:n]
	})
}

// end cancels the context and stops watching for a disconnect. The watching goroutine may have read the first byte of
// the next request; end returns that byte.
func (w *requestContext) end() []byte {
	w.once.Do(func() {})
	w.cancel()
	if w.timer == nil || w.timer.Stop() {
		return nil
	}
	w.conn.SetReadDeadline(longAgo)
	return <-w.readAhead
}

// rewind returns a connection to hand to net/http. The connection first replays the bytes that this package has already
// read.
func (c *conn) rewind() net.Conn {
	r := &rewound{Conn: c.Conn, unread: bytes.Clone(c.in.bytes)}
	if c.tls != nil {
		return rewoundTLS{r, c.tls}
	}
	return r
}

// rewound is a connection whose Read first returns bytes that were put back.
type rewound struct {
	net.Conn
	mu     sync.Mutex
	unread []byte // guarded by mu
}

// Read implements net.Conn.
func (r *rewound) Read(p []byte) (int, error) {
	r.mu.Lock()
	n := copy(p, r.unread)
	clear(r.unread[:n])
	if r.unread = r.unread[n:]; len(r.unread) == 0 {
		r.unread = nil
	}
	r.mu.Unlock()
	if n > 0 {
		return n, nil
	}
	return r.Conn.Read(p)
}

// Close implements net.Conn.
func (r *rewound) Close() error {
	r.mu.Lock()
	clear(r.unread)
	r.unread = nil
	r.mu.Unlock()
	return r.Conn.Close()
}

// NetConn returns the accepted connection, by which the hook ConnState recognizes this one.
func (r *rewound) NetConn() net.Conn { return r.Conn }

// CloseWrite half-closes the connection. net/http needs this to deliver an error response to a client that is still
// sending.
func (r *rewound) CloseWrite() error {
	if half, ok := r.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

type rewoundTLS struct {
	*rewound
	state *tls.ConnectionState
}

// ConnectionState returns the TLS state, from which net/http fills in Request.TLS.
func (r rewoundTLS) ConnectionState() tls.ConnectionState { return *r.state }
