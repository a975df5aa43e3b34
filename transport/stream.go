package transport

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"
)

// stream is a connection on which both sides have checked TLS, the certificate name and the hello. Closing it closes
// the TCP connection at once, so that a stuck peer cannot block the close. This is safe because every protocol on a
// stream delimits its own messages.
type stream struct {
	*tls.Conn
	raw        net.Conn
	owner      *Transport
	peer       Peer      // immutable
	expires    time.Time // expiry time of the peer's certificate
	opened     time.Time // immutable after register
	reconnects uint64    // Transport.reconnects before the hello was sent
	once       sync.Once
	closeErr   error // result of the first Close
}

// Close closes the stream. Later calls return the result of the first call.
func (s *stream) Close() error {
	s.once.Do(func() {
		s.closeErr = s.raw.Close()
		s.owner.mu.Lock()
		delete(s.owner.streams, s)
		s.owner.mu.Unlock()
	})
	return s.closeErr
}

// register adds s to the open streams, or returns an error if its channel is closed.
func (t *Transport) register(s *stream) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.checkChannelLocked(s.peer.Channel); err != nil {
		return err
	}
	if s.reconnects != t.reconnects.Load() {
		return errors.New("this node's handshake details changed while the connection was being set up")
	}
	s.opened = time.Now()
	t.streams[s] = struct{}{}
	return nil
}

// Reconnect closes all streams, including those that are being opened. Every peer then has to accept this node's
// present Hello before it can go on.
func (t *Transport) Reconnect() {
	t.mu.Lock()
	t.reconnects.Add(1)
	open := t.openStreams(func(*stream) bool { return true })
	t.mu.Unlock()
	for _, s := range open {
		_ = s.Close()
	}
}

// checkChannelLocked returns an error if the channel does not currently accept streams. The caller must hold t.mu.
func (t *Transport) checkChannelLocked(channel Channel) error {
	if t.closed {
		return ErrClosed
	}
	if channel == ChannelRaft && t.raft.isClosed() {
		return ErrClosed
	}
	if channel == ChannelRaft && t.raftCut {
		return ErrRaftCut
	}
	return nil
}

func (t *Transport) checkChannel(channel Channel) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.checkChannelLocked(channel)
}

func (t *Transport) localHello() Hello {
	h := t.cfg.Local()
	h.Protocol, h.Extensions = ProtocolVersion, extensionTraced
	h.Name = t.cfg.Name
	return h
}

// errClosedBeforeTLS is the error for a connection that was closed before TLS began. The TCP health checks of
// Kubernetes and of load balancers make such connections.
var errClosedBeforeTLS = errors.New("the connection was closed before the TLS handshake began")

// hungUp reports whether err says that the other side closed or reset the connection.
func hungUp(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return errors.Is(err, io.EOF) || ok && op.Op == "read" && !op.Timeout() && !errors.Is(err, net.ErrClosed)
}

// accept performs the handshake on an accepted connection and returns the stream. On error, the caller must close raw.
func (t *Transport) accept(raw net.Conn) (*stream, error) {
	stop := context.AfterFunc(t.ctx, func() { _ = raw.Close() })
	defer stop()
	if err := raw.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return nil, err
	}
	shown := t.creds.Load()
	conn := tls.Server(raw, shown.server)
	if err := conn.HandshakeContext(t.ctx); err != nil {
		if conn.ConnectionState().Version == 0 && hungUp(err) {
			return nil, errClosedBeforeTLS
		}
		return nil, err
	}
	s, certName, err := t.newStream(raw, conn, false)
	if err != nil {
		return nil, err
	}
	if s.peer.Hello, err = receiveHello(conn); err != nil {
		return nil, fmt.Errorf("node %s: %w", certName, err)
	}
	err = checkPeer(s.peer, certName, t.cfg.Name, t.cfg.Check)
	if err == nil {
		err = t.checkChannel(s.peer.Channel)
	}
	if err != nil {
		_ = sendRefusal(conn, err)
		return nil, fmt.Errorf("node %s: %w", certName, err)
	}
	if err := sendHello(conn, t.localHello()); err != nil {
		return nil, fmt.Errorf("node %s: %w", certName, err)
	}
	if err := receiveAccept(conn); err != nil {
		return nil, fmt.Errorf("node %s: %w", certName, err)
	}
	if err := t.finishHandshake(s, stop); err != nil {
		return nil, err
	}
	return s, t.closeIfRenewed(s, shown)
}

// dial opens a stream to the named node at addr. If addr is empty, Resolve supplies it. An empty name accepts any node,
// which gossip needs for its first contact.
func (t *Transport) dial(ctx context.Context, name, addr string, channel Channel) (*stream, error) {
	if err := t.checkChannel(channel); err != nil {
		return nil, err
	}
	if addr == "" {
		var err error
		if addr, err = t.cfg.Resolve(name); err != nil {
			return nil, fmt.Errorf("%w: node %s: %w", ErrUnreachable, name, err)
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(t.ctx, cancel)()
	raw, err := t.connect(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("%w: node %s at %s: %w", ErrUnreachable, name, addr, err)
	}
	shown := t.creds.Load()
	s, err := t.dialHandshake(ctx, raw, addr, shown.client(name, channel))
	if err == nil {
		err = t.closeIfRenewed(s, shown)
	}
	if err != nil {
		_ = raw.Close()
		t.refused.Add(1)
		if ctx.Err() != nil {
			err = ctx.Err()
		}
		return nil, fmt.Errorf("%w: node %s at %s: %w", ErrUnreachable, name, addr, handshakeError{err})
	}
	t.dials.Add(1)
	return s, nil
}

// handshakeError marks a failure after TCP has connected.
type handshakeError struct{ error }

func (e handshakeError) Unwrap() error { return e.error }

// dialHandshake performs the dialing side of the handshake; see accept. On error, the caller must close raw.
func (t *Transport) dialHandshake(ctx context.Context, raw net.Conn, addr string, conf *tls.Config) (*stream, error) {
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	defer stop()
	if err := raw.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return nil, err
	}
	conn := tls.Client(raw, conf)
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	s, certName, err := t.newStream(raw, conn, true)
	if err != nil {
		return nil, err
	}
	s.peer.DialedAt = addr
	t.noteVerified(addr, raw)
	if err := sendHello(conn, t.localHello()); err != nil {
		return nil, err
	}
	if s.peer.Hello, err = receiveHello(conn); err != nil {
		var refused *RefusedError
		if errors.As(err, &refused) {
			refused.KeyHash = s.peer.KeyHash
		}
		return nil, err
	}
	if err := checkPeer(s.peer, certName, t.cfg.Name, t.cfg.Check); err != nil {
		_ = sendRefusal(conn, err)
		return nil, err
	}
	if err := writeHandshake(conn, kindAccept, nil); err != nil {
		return nil, err
	}
	return s, t.finishHandshake(s, stop)
}

// newStream builds a stream for a connection that has completed TLS. It records the channel and the peer's key, and
// returns the node name from the peer's certificate.
func (t *Transport) newStream(raw net.Conn, conn *tls.Conn, dialed bool) (s *stream, certName string, err error) {
	state := conn.ConnectionState()
	channel := Channel(state.NegotiatedProtocol)
	if !slices.Contains(channels, string(channel)) {
		return nil, "", fmt.Errorf("the peer did not negotiate a Lockstep node-to-node "+
			"protocol (ALPN %q)", sanitize([]byte(channel)))
	}
	leaf := state.PeerCertificates[0]
	if certName, err = nodeName(leaf); err != nil {
		return nil, "", err
	}
	s = &stream{Conn: conn, raw: raw, owner: t, expires: leaf.NotAfter, reconnects: t.reconnects.Load()}
	s.peer = Peer{KeyHash: sha256.Sum256(leaf.RawSubjectPublicKeyInfo), Channel: channel, Dialed: dialed}
	return s, certName, nil
}

// finishHandshake clears the handshake deadline and registers the stream. A callback would close the connection when
// the handshake's context ends, and the function stop cancels that callback. If stop returns false, the connection is
// already being closed.
func (t *Transport) finishHandshake(s *stream, stop func() bool) error {
	if !stop() {
		return context.Canceled
	}
	if err := s.raw.SetDeadline(time.Time{}); err != nil {
		return err
	}
	return t.register(s)
}

// verifyNode checks that chain (leaf first) is currently valid under the cluster's CA, allows usage, and identifies a
// node. It returns the node's name.
func verifyNode(chain []*x509.Certificate, ca *x509.CertPool, usage x509.ExtKeyUsage) (string, error) {
	if len(chain) == 0 {
		return "", errors.New("no certificate")
	}
	between := x509.NewCertPool()
	for _, cert := range chain[1:] {
		between.AddCert(cert)
	}
	_, err := chain[0].Verify(x509.VerifyOptions{
		Roots:         ca,
		Intermediates: between,
		KeyUsages:     []x509.ExtKeyUsage{usage},
	})
	if err != nil {
		return "", err
	}
	return nodeName(chain[0])
}

// nodeName returns the name of the node that cert identifies.
func nodeName(cert *x509.Certificate) (string, error) {
	id, err := IdentityOf(cert)
	if err != nil {
		return "", err
	}
	if id.Role != RoleNode {
		return "", fmt.Errorf("the certificate names %s, not a node", id)
	}
	return id.Name, nil
}
