package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/internal/connlimit"
)

// Channel identifies one of the protocols that share the peer port. Its value is the ALPN protocol name.
type Channel string

// The channels.
const (
	ChannelRaft   Channel = "lockstep-raft/1"
	ChannelRPC    Channel = "lockstep-rpc/1"
	ChannelGossip Channel = "lockstep-gossip/1"
	// ChannelRejoin carries the calls whose method begins with "rejoin.", and no others. Config.Check can thus admit a
	// peer to these alone.
	ChannelRejoin Channel = "lockstep-rejoin/1"
)

var channels = []string{string(ChannelRaft), string(ChannelRPC), string(ChannelGossip), string(ChannelRejoin)}

func channelOf(method string) Channel {
	if strings.HasPrefix(method, "rejoin.") {
		return ChannelRejoin
	}
	return ChannelRPC
}

// ProtocolVersion is the version of the hello and of the frames that this package speaks.
const ProtocolVersion = 1

const (
	defaultMaxFrame  = 1 << 20
	maxFrameLimit    = 16 << 20
	defaultMaxCalls  = 1024
	defaultKeepAlive = time.Second

	handshakeTimeout = 5 * time.Second // for an accepted connection: TLS and hello
	dialTimeout      = 3 * time.Second // for an RPC connection: TCP, TLS and hello
	maxHandshakes    = 256             // limit on accepted connections that have not completed the hello
	acceptBackoff    = 50 * time.Millisecond
)

// Hello is the message in which a node describes itself when a stream opens.
type Hello struct {
	Protocol     uint32 // filled in by the transport
	FeatureLevel uint32
	ClusterID    string // hex; "" before init
	NodeID       string // random ID of the node's data directory
	Name         string // filled in by the transport; equals the name in the certificate
	APIAddr      string
	PeerAddr     string
	Version      string
	Extensions   uint32 // protocol extensions that the node supports; filled in by the transport
	Epoch        uint64 // the latest cluster epoch that the node knows of; 0 if none
	Release      uint32 // 0 before release 10
}

// Peer is a node at the other end of a stream, as it was when the stream opened.
type Peer struct {
	Hello
	KeyHash  [32]byte // SHA-256 of the certificate's SubjectPublicKeyInfo
	Channel  Channel
	Dialed   bool   // whether this node opened the connection
	DialedAt string // the host:port that this node dialed; unlike PeerAddr, not supplied by the peer
}

// Config configures a Transport. Cert, CA, Name and Local are required. Without Listen or Listener, it only dials.
type Config struct {
	Listen   string          // TCP address to listen on; unused when Listener is set
	Listener net.Listener    // closed by Close
	Cert     tls.Certificate // initial certificate; Renew replaces it
	CA       *x509.CertPool  // initial CA pool; Renew replaces it
	Name     string          // this node's name, equal to the name in Cert

	// Local returns this node's hello. It is called for each stream.
	Local func() Hello
	// Check decides whether to accept a peer whose certificate and name are valid. It can refuse, for example, a node
	// that was removed or replaced, or a node of another cluster. The peer receives the error's text, truncated to 512
	// bytes, and its code if the error has a method RPCCode() string. Check is called concurrently for each stream and
	// must not block. If Check is nil, every node certified by the CA is accepted.
	Check func(Peer) error
	// Ready reports whether all handlers have been registered. Until then, a call without a handler fails with
	// CodeStarting, because CodeUnknownMethod would keep the peer from trying again. If Ready is nil, the
	// node is always ready.
	Ready func() bool
	// Resolve returns the host:port of a node. It is called for each dial. If Resolve is nil, no name can be resolved.
	Resolve func(name string) (addr string, err error)
	// Dial replaces the network in tests, and may be nil.
	Dial func(ctx context.Context, addr string) (net.Conn, error)

	// Intercept is a test hook, and may be nil.
	Intercept Intercept

	MaxFrame int // largest payload of a call, in bytes; default 1 MiB, at most 16 MiB
	MaxCalls int // limit on calls in flight per peer and direction; default 1024
	// KeepAlive is the interval between pings on an idle RPC connection. Three unanswered pings close the connection.
	// The default is 1 s.
	KeepAlive time.Duration
	Logger    *slog.Logger // nil discards all output
}

// Stats counts what a Transport has done since New.
type Stats struct {
	CallsSent   uint64 // requests queued to a connection
	CallsServed uint64 // requests given to a handler
	Dials       uint64 // dialed streams whose hello both sides accepted
	Accepts     uint64 // accepted streams whose hello both sides accepted
	Refused     uint64 // streams that failed at TLS or that either side refused at the hello
	Streams     int    // streams that are open now
}

// Transport is one node's end of the cluster's network. Safe for concurrent use.
type Transport struct {
	reconnects atomic.Uint64 // number of calls of Reconnect

	cfg         Config
	log         *slog.Logger
	listener    net.Listener
	creds       atomic.Pointer[credentials]
	logThrottle *throttle
	raft        *raftLayer

	ctx        context.Context // canceled by Close
	cancel     context.CancelFunc
	tasks      sync.WaitGroup
	handshakes *connlimit.Budget // limits accepted connections that have not completed the hello

	callsSent, callsServed, dials, accepts, refused atomic.Uint64

	gossip   atomic.Pointer[gossipNet]
	verified sync.Map // netip.Addr by host:port; see connect

	mu       sync.Mutex
	closed   bool                 // guarded by mu
	raftCut  bool                 // whether Raft streams are refused; guarded by mu
	streams  map[*stream]struct{} // guarded by mu
	handlers map[string]Handler   // guarded by mu
	callers  map[route]*caller    // guarded by mu
}

// New starts listening and serving. A call to a method that has no handler fails with CodeUnknownMethod, or with
// CodeStarting while Ready reports false.
func New(cfg Config) (*Transport, error) {
	if err := cfg.complete(); err != nil {
		return nil, err
	}
	listener := cfg.Listener
	if listener == nil && cfg.Listen != "" {
		var err error
		if listener, err = net.Listen("tcp", cfg.Listen); err != nil {
			return nil, fmt.Errorf("transport: %w", err)
		}
	}
	t := &Transport{
		cfg:         cfg,
		log:         cfg.Logger,
		listener:    listener,
		logThrottle: newThrottle(),
		handshakes:  connlimit.New(maxHandshakes),
		streams:     map[*stream]struct{}{},
		handlers:    map[string]Handler{},
		callers:     map[route]*caller{},
	}
	t.creds.Store(newCredentials(cfg.Cert, cfg.CA))
	t.raft = newRaftLayer(t)
	t.ctx, t.cancel = context.WithCancel(context.Background())
	if listener != nil {
		t.tasks.Go(t.listen)
	}
	return t, nil
}

// complete fills in defaults and validates the configuration. It also checks that peers would accept this node's
// certificate.
func (c *Config) complete() error {
	switch {
	case c.CA == nil || c.Local == nil || len(c.Cert.Certificate) == 0:
		return errors.New("transport: CA, certificate and Local are required")
	case c.MaxFrame < 0 || c.MaxFrame > maxFrameLimit:
		return fmt.Errorf("transport: the frame limit must be at most %d bytes", maxFrameLimit)
	case c.MaxCalls < 0 || c.KeepAlive < 0:
		return errors.New("transport: limits cannot be negative")
	}
	if c.MaxFrame == 0 {
		c.MaxFrame = defaultMaxFrame
	}
	if c.MaxCalls == 0 {
		c.MaxCalls = defaultMaxCalls
	}
	if c.KeepAlive == 0 {
		c.KeepAlive = defaultKeepAlive
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Resolve == nil {
		c.Resolve = func(name string) (string, error) { return "", fmt.Errorf("no address for node %s", name) }
	}
	if err := CheckNode(c.Name, c.Cert, c.CA); err != nil {
		return fmt.Errorf("transport: %w", err)
	}
	return nil
}

// Addr returns the address that the transport listens on.
func (t *Transport) Addr() net.Addr { return t.listener.Addr() }

// Close closes the listener and every stream. It cancels the context of running handlers and waits for them to return.
func (t *Transport) Close() error {
	t.mu.Lock()
	if t.closed {
		t.mu.Unlock()
		return nil
	}
	t.closed = true
	open := t.openStreams(func(*stream) bool { return true })
	t.mu.Unlock()

	t.cancel()
	var err error
	if t.listener != nil {
		err = t.listener.Close()
	}
	for _, s := range open {
		_ = s.Close()
	}
	t.tasks.Wait()
	return err
}

// Stats returns the counters.
func (t *Transport) Stats() Stats {
	t.mu.Lock()
	open := len(t.streams)
	t.mu.Unlock()
	return Stats{
		CallsSent:   t.callsSent.Load(),
		CallsServed: t.callsServed.Load(),
		Dials:       t.dials.Load(),
		Accepts:     t.accepts.Load(),
		Refused:     t.refused.Load(),
		Streams:     open,
	}
}

// Recheck runs Check again for every open stream, and closes the streams that are refused or whose peer certificate has
// expired. Call it when membership has changed.
func (t *Transport) Recheck() {
	t.mu.Lock()
	open := t.openStreams(func(*stream) bool { return true })
	t.mu.Unlock()
	for _, s := range open {
		err := checkPeer(s.peer, s.peer.Name, t.cfg.Name, t.cfg.Check)
		if err == nil && time.Now().After(s.expires) {
			err = errors.New("its certificate has expired")
		}
		if err != nil {
			t.log.Info("closing a stream", "peer", s.peer.Name, "channel", s.peer.Channel, "error", err)
			_ = s.Close()
		}
	}
}

// openStreams returns the open streams for which want returns true. The caller must hold t.mu.
func (t *Transport) openStreams(want func(*stream) bool) []*stream {
	var open []*stream
	for s := range t.streams {
		if want(s) {
			open = append(open, s)
		}
	}
	return open
}

// spawn runs f in a goroutine that Close waits for. After Close, it returns false without running f.
func (t *Transport) spawn(f func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	t.tasks.Go(f)
	return true
}

func (t *Transport) listen() {
	for {
		raw, err := t.listener.Accept()
		if err != nil {
			if t.ctx.Err() != nil {
				return
			}
			t.log.Error("accepting a peer connection failed", "error", err)
			if !Pause(t.ctx, acceptBackoff) {
				return
			}
			continue
		}
		leave := t.handshakes.Admit(connlimit.Source(raw.RemoteAddr().String()), 1, func() { _ = raw.Close() })
		if !t.spawn(func() { t.serve(raw, leave) }) {
			_ = raw.Close()
		}
	}
}

// serve performs the handshake on an accepted connection and passes the stream to its channel's handler.
func (t *Transport) serve(raw net.Conn, handshakeDone func()) {
	s, err := t.accept(raw)
	handshakeDone()
	if err != nil {
		_ = raw.Close()
		if errors.Is(err, errClosedBeforeTLS) {
			return
		}
		t.refused.Add(1)
		if t.ctx.Err() == nil && t.logThrottle.allow(hostOf(raw.RemoteAddr())) {
			t.log.Warn("a peer connection was refused", "from", raw.RemoteAddr(), "error", err)
		}
		return
	}
	t.accepts.Add(1)
	switch s.peer.Channel {
	case ChannelRaft:
		t.raft.offer(s)
	case ChannelRPC, ChannelRejoin:
		t.serveCalls(s)
	case ChannelGossip:
		t.serveGossip(s)
	}
}

// Pause waits for d. It returns false if ctx ends first.
func Pause(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

func hostOf(addr net.Addr) string {
	host, _, err := net.SplitHostPort(addr.String())
	if err != nil {
		return addr.String()
	}
	return host
}

// throttle allows one log line per subject and period, so that a peer that keeps reconnecting does not flood the log.
type throttle struct {
	mu   sync.Mutex
	last map[string]time.Time // guarded by mu
}

const (
	throttlePeriod      = 10 * time.Second
	maxThrottleSubjects = 256
)

func newThrottle() *throttle { return &throttle{last: map[string]time.Time{}} }

func (q *throttle) allow(subject string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	if last, known := q.last[subject]; known && now.Sub(last) < throttlePeriod {
		return false
	}
	if len(q.last) >= maxThrottleSubjects {
		clear(q.last)
	}
	q.last[subject] = now
	return true
}
