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

// longAgo is a deadline that ends a read at once.
var longAgo = time.Unix(1, 0)

// conn is a connection until it ends or is handed over. Apart from idle and done, it belongs to the goroutine of serve.
type conn struct {
	net.Conn
	l    *Listener
	idle atomic.Bool // no request has begun; whoever resets it decides whether one may
	done chan struct{}

	remote string
	tls    *tls.ConnectionState
	in     input
	answer answer
}

func newConn(l *Listener, accepted net.Conn) *conn {
	c := &conn{Conn: accepted, l: l, done: make(chan struct{})}
	c.in.conn, c.in.header = accepted, http.Header{}
	c.answer = answer{conn: accepted, header: http.Header{}}
	return c
}

// serve answers plain requests. It returns what net/http is to go on with, or nil if the connection is to be closed.
func (c *conn) serve() net.Conn {
	s := c.l.server
	defer func() {
		c.in.drop(len(c.in.bytes))
		if p := recover(); p != nil && p != http.ErrAbortHandler && s.ErrorLog != nil {
			s.ErrorLog.Printf("panic serving %s\n%s", c.remote, debug.Stack()) // its value may hold anything of the request
		}
	}()
	c.remote = c.RemoteAddr().String()
	if secured, ok := c.Conn.(*tls.Conn); ok {
		if !c.await(s.ReadHeaderTimeout, secured.Handshake) {
			return secured // which repeats its error to net/http
		}
		c.tls = new(secured.ConnectionState())
		if p := c.tls.NegotiatedProtocol; p != "" && p != "http/1.1" {
			return secured
		}
	}
	for limit := s.ReadHeaderTimeout; c.await(limit, c.in.begin); limit = s.IdleTimeout {
		if !c.in.read() || !c.l.takes(c.in.request.URL.Path) {
			return c.rest()
		}
		if !c.exchange() {
			break
		}
	}
	return nil
}

// await runs a step in which the connection is idle, and reports whether to go on.
func (c *conn) await(limit time.Duration, step func() error) bool {
	c.SetDeadline(after(time.Now(), limit)) // TLS also writes while it reads
	c.idle.Store(true)
	return !c.l.stopping.Load() && step() == nil && c.idle.Swap(false)
}

func after(now time.Time, limit time.Duration) time.Time {
	if limit == 0 {
		return time.Time{}
	}
	return now.Add(limit)
}

// exchange answers the request that was read, and reports whether another may follow.
func (c *conn) exchange() bool {
	c.SetWriteDeadline(after(time.Now(), c.l.server.WriteTimeout))
	ctx := &watch{conn: c.Conn}
	ctx.Context, ctx.cancel = context.WithCancel(context.Background())
	q := &c.in.request
	*q = *q.WithContext(ctx)
	q.RemoteAddr, q.TLS = c.remote, c.tls
	c.answer.begin()
	defer func() {
		c.answer.end()
		c.in.end()
		c.in.bytes = append(c.in.bytes, ctx.end()...)
	}()
	c.l.server.Handler.ServeHTTP(&c.answer, q)
	return c.answer.send(c.l.stopping.Load())
}

// watch is the context of a request, which ends when the client goes away. Finding that out takes a goroutine and a read, so it begins only
// a while after somebody has asked. Most requests wait for nothing and never ask, and most changes are done by then.
type watch struct {
	context.Context
	cancel context.CancelFunc
	conn   net.Conn
	once   sync.Once
	timer  *time.Timer // nil: nobody asked
	read   chan []byte
}

const unwatched = 100 * time.Millisecond

// Done implements context.Context.
func (w *watch) Done() <-chan struct{} {
	w.once.Do(w.begin)
	return w.Context.Done()
}

// Err implements context.Context.
func (w *watch) Err() error {
	w.once.Do(w.begin)
	return w.Context.Err()
}

func (w *watch) begin() {
	w.read = make(chan []byte, 1)
	w.conn.SetReadDeadline(time.Time{})
	w.timer = time.AfterFunc(unwatched, func() {
		next := make([]byte, 1)
		n, err := w.conn.Read(next)
		if err != nil {
			w.cancel()
		}
		w.read <- next[:n]
	})
}

// end ends the context, and returns what was read of the next request.
func (w *watch) end() []byte {
	w.once.Do(func() {})
	w.cancel()
	if w.timer == nil || w.timer.Stop() {
		return nil
	}
	w.conn.SetReadDeadline(longAgo)
	return <-w.read
}

// rest returns the connection as it was before the current request was read.
func (c *conn) rest() net.Conn {
	r := &rewound{Conn: c.Conn, unread: bytes.Clone(c.in.bytes)}
	if c.tls != nil {
		return rewoundTLS{r, c.tls}
	}
	return r
}

// rewound is a connection with bytes that were put back.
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

// CloseWrite lets net/http get a refusal through to a client that is still sending.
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

// ConnectionState is where net/http takes Request.TLS from.
func (r rewoundTLS) ConnectionState() tls.ConnectionState { return *r.state }
