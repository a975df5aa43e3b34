package client

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/internal/dial"
)

const (
	dialTimeout      = 3 * time.Second
	handshakeTimeout = 5 * time.Second
	connectInterval  = time.Second // A load balancer may choose a better node for the next connection.
)

// transport is the http.RoundTripper of a client without Config.HTTP.
type transport struct {
	tls         *tls.Config
	certificate func() *tls.Certificate // nil without Config.Certificate
	pool        atomic.Pointer[pool]
	hosts       sync.Map // *host by URL.Host
	hasOneAddr  bool
}

// pool holds the connections that were made with one client certificate.
type pool struct {
	*http.Transport
	certificate *tls.Certificate
}

func newTransport(c Config) *transport {
	t := &transport{tls: c.TLS.Clone(), certificate: c.Certificate, hasOneAddr: len(c.Addrs) == 1}
	t.pool.Store(t.newPool(nil))
	return t
}

func (t *transport) newPool(certificate *tls.Certificate) *pool {
	conf := t.tls.Clone() // net/http adds its protocols to the configuration.
	if certificate != nil {
		if conf == nil {
			conf = new(tls.Config)
		}
		conf.Certificates = []tls.Certificate{*certificate}
	}

	return &pool{certificate: certificate, Transport: &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         dial.Dialer{Dialer: net.Dialer{Timeout: dialTimeout}}.DialContext,
		TLSClientConfig:     conf,
		TLSHandshakeTimeout: handshakeTimeout,
		MaxIdleConnsPerHost: 256,
		IdleConnTimeout:     90 * time.Second,
		ForceAttemptHTTP2:   true,
	}}
}

// currentPool replaces the connections if the certificate was renewed, because nodes check it for each request.
func (t *transport) currentPool() *pool {
	p := t.pool.Load()
	if t.certificate == nil {
		return p
	}

	if c := t.certificate(); c != p.certificate && t.pool.CompareAndSwap(p, t.newPool(c)) {
		p.CloseIdleConnections()
	}
	return t.pool.Load()
}

// RoundTrip implements http.RoundTripper.
func (t *transport) RoundTrip(q *http.Request) (*http.Response, error) {
	h, ok := t.hosts.Load(q.URL.Host)
	if !ok {
		h, _ = t.hosts.LoadOrStore(q.URL.Host, new(host))
	}

	p := t.currentPool()
	r, err := h.(*host).roundTrip(p, q)

	// The address may be a load balancer's, with more connections that lead to the node which has just refused.
	if err == nil && r.StatusCode == http.StatusServiceUnavailable && r.Close && t.hasOneAddr {
		p.CloseIdleConnections()
	}
	return r, err
}

// host limits a node that is not responding to one handshake at a time, or to one for each connectInterval.
// Otherwise a fleet of clients can keep an overloaded node busy with handshakes that they then abandon.
type host struct {
	silent  atomic.Bool // The last request got no response.
	attempt atomic.Pointer[connectAttempt]
}

// connectAttempt is the one request that may connect to a silent host.
type connectAttempt struct {
	done    chan struct{}   // closed when another request may connect
	failure context.Context // ends with the reason if the attempt fails, unless its caller gave up
	givenUp atomic.Bool
}

func (h *host) roundTrip(next http.RoundTripper, q *http.Request) (*http.Response, error) {
	var first *connectAttempt // The request waits no longer than this one takes to fail.
	for h.silent.Load() {
		other := h.attempt.Load()
		if other == nil {
			failure, fail := context.WithCancelCause(context.Background())
			own := &connectAttempt{done: make(chan struct{}), failure: failure}
			if h.attempt.CompareAndSwap(nil, own) {
				return h.connect(next, q, own, fail)
			}
			fail(nil)
			continue
		}

		if trace := httptrace.ContextClientTrace(q.Context()); trace != nil && trace.GetConn != nil {
			trace.GetConn(q.URL.Host) // This tells askConnected that the request may move to another node.
		}
		if first == nil || first.givenUp.Load() {
			first = other
		}
		select {
		case <-other.done:
		case <-first.failure.Done():
		case <-q.Context().Done():
			return nil, q.Context().Err()
		}
		for _, a := range []*connectAttempt{first, other} {
			if err := context.Cause(a.failure); err != nil {
				return nil, err
			}
		}
	}

	r, err := next.RoundTrip(q)
	if err != nil {
		h.silent.Store(true)
	}
	return r, err
}

// connect sends q, and ends the attempt as soon as q has a connection or its dial has ended.
func (h *host) connect(next http.RoundTripper, q *http.Request, a *connectAttempt, fail func(error)) (
	*http.Response, error) {
	end := sync.OnceFunc(func() {
		h.attempt.Store(nil)
		close(a.done)
	})
	time.AfterFunc(connectInterval, end)

	var hasDialed, isConnected atomic.Bool
	dialing, dialEnded := context.WithCancel(context.Background())
	trace := &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) {
			isConnected.Store(true)
			h.silent.Store(false)
			end()
		},
		ConnectStart:     func(_, _ string) { hasDialed.Store(true) },
		TLSHandshakeDone: func(tls.ConnectionState, error) { dialEnded() },
		ConnectDone: func(_, _ string, err error) {
			if err != nil || q.URL.Scheme == "http" {
				dialEnded()
			}
		},
	}

	r, err := next.RoundTrip(q.WithContext(httptrace.WithClientTrace(q.Context(), trace)))
	a.givenUp.Store(q.Context().Err() != nil)
	if err != nil && !a.givenUp.Load() && !isConnected.Load() {
		fail(err)
	}
	if !a.givenUp.Load() || !hasDialed.Load() {
		dialEnded()
	}
	context.AfterFunc(dialing, end) // net/http goes on dialing for a caller that gave up.
	return r, err
}
