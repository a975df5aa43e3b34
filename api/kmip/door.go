// Package kmip is the door for clients of KMIP 1.0 to 1.4, such as databases, storage systems and hypervisors. It
// translates each operation into one call of the gate. DESIGN.md has its rules and their reasons.
package kmip

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

const (
	handshakeTimeout = 10 * time.Second
	// strangerTimeout is how long a connection may be idle until a request of it has succeeded.
	strangerTimeout = 3 * time.Minute
	// idleTimeout applies from then on. It is long, because some clients never connect again by themselves.
	idleTimeout = 24 * time.Hour
)

// Config holds what the door needs of its node.
type Config struct {
	Service door.Service
	Door    *door.Door
	// Ready reports whether the node can serve. If not, the door hangs up before the handshake, because that is the
	// only failure after which clients try their next address.
	Ready func() bool
	// Known reports whether a connection's certificate is valid now. It decides only which connections give way to
	// new ones at a limit.
	Known func(*tls.ConnectionState) bool
}

// TLS returns the configuration for the door's listener. The gate judges the client's certificate at every request.
func TLS(cert tls.Certificate) *tls.Config {
	return &tls.Config{Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS12,
		ClientAuth: tls.RequireAnyClientCert,
		// libkmip reads a response with one call, and fails if that is split into several records.
		DynamicRecordSizingDisabled: true}
}

// Serve serves a listener whose connections are *tls.Conn, until ctx ends and the requests under way are answered.
func Serve(ctx context.Context, l net.Listener, c Config) {
	c.Door.Serve(ctx, l, func(conn *door.Conn) {
		s := &session{Config: c, conn: conn, ctx: context.WithoutCancel(ctx), idle: strangerTimeout}
		for goOn := s.begin(ctx); goOn; {
			// A node that lags may learn of the certificate only during the first request.
			goOn = conn.KeepWhile(s.isKnown) && s.serveNext(ctx)
		}
	})
}

// session is one connection.
type session struct {
	Config
	ctx    context.Context // A request that has begun is finished although the node stops.
	conn   *door.Conn
	tls    tls.ConnectionState
	idle   time.Duration
	page   page
	header [ttlv.HeaderSize]byte
}

func (s *session) begin(ctx context.Context) bool {
	if !s.Ready() {
		s.Door.Refused(kms.KMIPDoor, kms.CodeUnavailable)
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	conn := s.conn.Conn.(*tls.Conn)
	err := conn.HandshakeContext(ctx)
	s.tls = conn.ConnectionState()
	if err != nil {
		s.logHandshake(err)
		return false
	}
	return true
}

func (s *session) isKnown() bool { return s.Known(&s.tls) }

func (s *session) logHandshake(err error) {
	why := err.Error()
	op, _ := errors.AsType[*net.OpError](err)
	switch {
	case errors.Is(err, context.Canceled), errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, net.ErrClosed):
		return // The node has ended the connection.
	case errors.Is(err, context.DeadlineExceeded):
		why = "the client did not finish within " + handshakeTimeout.String()
	case strings.HasSuffix(why, "bad record MAC"): // In TLS 1.3, OpenSSL sends its alert unencrypted.
		why += "; the client may not accept the node's certificate"
	case errors.Is(err, io.EOF), op != nil && op.Addr != nil:
		if s.tls.Version == 0 {
			return // A load balancer's health check connects and leaves.
		}
		why = "the client hung up; it may not accept the node's certificate"
	}
	s.conn.LogRefusal("a KMIP client's TLS handshake failed", why)
}

// serveNext answers one message, and reports whether another may follow.
func (s *session) serveNext(running context.Context) bool {
	if s.conn.SetReadDeadline(time.Now().Add(s.idle)) != nil || running.Err() != nil {
		return false
	}
	if _, err := io.ReadFull(s.conn, s.header[:]); err != nil {
		return false
	}
	tag, kind, length := ttlv.Header(s.header)
	if tag != ttlv.RequestMessage || kind != ttlv.Structure {
		length = 0 // The client speaks another protocol, and gets the refusal of an empty message.
	}
	m := &message{session: s, admission: s.conn.AdmitMessage(length), minor: newestMinor, room: maxResponse}
	defer m.release()
	response := m.serve().Encode()
	defer secret.Wipe(response)
	return s.conn.Send(response) == nil && !m.hangUp
}
