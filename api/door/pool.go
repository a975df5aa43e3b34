package door

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"time"

	"github.com/lockstep-kms/lockstep/internal/connlimit"
	"github.com/lockstep-kms/lockstep/kms"
)

// DefaultMaxConnections is the most client connections that a node keeps unless it is configured otherwise.
const DefaultMaxConnections = 65536

// Connections returns the figures of the client connections on all ports.
func (d *Door) Connections() connlimit.Stats { return d.conns.Stats() }

// FailedHandshakes returns the number of failed TLS handshakes for each reason, and their latest sources.
func (d *Door) FailedHandshakes() (map[string]uint64, []kms.FailedHandshake) {
	return d.conns.FailedHandshakes()
}

// Metered makes the connections of l count by the size of their requests.
func (d *Door) Metered(l net.Listener) net.Listener { return d.conns.Metered(l) }

// ForTLS is like Metered, and drops connections whose client has given up. TLS goes on top of the result.
func (d *Door) ForTLS(l net.Listener) net.Listener { return d.conns.ForTLS(l) }

// ShedConnection closes the connection after the response if err refuses a call because this node cannot serve. A load
// balancer moves only new connections to another node.
func (d *Door) ShedConnection(w http.ResponseWriter, q *http.Request, err error) {
	if kms.CodeOf(err).Class() != kms.ClassUnavailable || d.canServe == nil || d.canServe() {
		return
	}
	if conn, ok := q.Context().Value(connKey{}).(net.Conn); ok && d.conns.MayShed(conn) {
		w.Header().Set("Connection", "close")
	}
}

// Paced makes the handshakes of conf yield to the node's other work, and returns conf. Its connections must be served
// by Server or Serve.
func (d *Door) Paced(conf *tls.Config) *tls.Config {
	conf.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		return nil, d.conns.AwaitHandshake(hello.Context(), hello.Conn)
	}
	return conf
}

// connKey is the context key of a request's net.Conn.
type connKey struct{}

func withConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, conn)
}

// track is the ConnState hook of every http.Server.
func (d *Door) track(conn net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		d.conns.Add(conn) // The server finds a refused connection closed.
	case http.StateActive:
		d.conns.Receiving(conn)
	case http.StateIdle:
		d.conns.Idle(conn)
	case http.StateClosed:
		d.conns.Closed(conn)
	case http.StateHijacked:
		d.conns.Remove(conn)
	}
}

// logFull logs at most once a minute that a connection was evicted or refused.
func (d *Door) logFull(closed net.Addr) {
	last := d.fullLogged.Load()
	recent := last != nil && time.Since(*last) < time.Minute
	if recent || !d.fullLogged.CompareAndSwap(last, new(time.Now())) {
		return
	}
	s := d.conns.Stats()
	d.log.Warn("the connection limit is reached, so connections are evicted; see limits.max_connections",
		"open", s.Open, "limit", s.Limit, "evicted", s.Evicted, "refused", s.Refused, "source", closed.String())
}
