// Package client is the Go client of Lockstep's REST API.
//
// Call [New] with the addresses of all nodes and an access key. Then call the method of an operation, such as
// [Client.CreateKey], [Client.Encrypt], [Client.Decrypt] or [Client.GenerateDataKey], with a request from package
// [kms]. Options such as [WaitAll] and [IdempotencyKey] follow the request, and [kms.CodeOf] returns the code of an
// error.
//
// # Failover and retries
//
// The client tries the next address when a node cannot serve. It repeats a request only when that is safe: the request
// was never sent, it only reads or computes, or it is a write with an idempotency key, which the client adds itself.
// It never sends init, unseal or cancel twice.
//
// Calls about one node (health, seal status, init, unseal and seal) go to the first address, unless they ask for the
// whole cluster.
package client

import (
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
)

// The messages of the system routes.
type (
	Health      = wire.HealthAnswer
	SealStatus  = wire.SealStatus
	InitRequest = wire.InitRequest
	InitAnswer  = wire.InitAnswer

	RootAccessKeyRequest = wire.RootAccessKeyRequest
	RootAccessKeyAnswer  = wire.RootAccessKeyAnswer
	UnsealRequest        = wire.UnsealRequest
	UnsealAnswer         = wire.UnsealAnswer
)

// Config is what New needs. Only Addrs must be set.
type Config struct {
	Addrs           []string // base URLs, "https://node1:8200"
	AccessKeyID     string
	SecretAccessKey string
	SessionToken    string        // of a session; it is sent as bearer token, instead of the access key
	Region          string        // "" means the first region that the cluster serves
	Account         string        // that a client certificate in TLS logs in to; "" means the operator account. Other identities have one
	TLS             *tls.Config   // nil means the system's roots
	HTTP            *http.Client  // nil means one of the client's own, with TLS
	Timeout         time.Duration // of one attempt, default 15 s; wait=all adds what it waits
	Attempts        int           // in all, over all addresses; 1 never repeats. Default: each address twice
	UserAgent       string
}

// Client calls one cluster. It is safe for concurrent use.
type Client struct {
	cfg    Config
	nodes  []*node
	last   atomic.Int32            // position of the node that answered last
	routes map[string][]wire.Route // by name
}

// node is one address.
type node struct {
	base string
	at   int // position in Client.nodes
}

// Error is a refusal or failure that a node answered. It unwraps to the *kms.Error.
type Error struct {
	Err       *kms.Error // code, message, reason and when to retry
	Status    int
	RequestID string // finds the request in the node's log and audit
	Addr      string // of the node that answered
}

// Error returns the message with its code and, if a node answered, the request id.
func (e *Error) Error() string {
	if e.RequestID == "" { // what answered is no node
		return fmt.Sprintf("%s (%s)", e.Err.Message, e.Err.Code)
	}
	return fmt.Sprintf("%s (%s, request %s)", e.Err.Message, e.Err.Code, e.RequestID)
}

// Unwrap returns the *kms.Error.
func (e *Error) Unwrap() error { return e.Err }

// Unanswered is the error when several nodes were asked and none could serve the request. It has each node's reason.
type Unanswered struct{ Nodes []NodeError } // in the order of the addresses

// NodeError says why one node could not serve the request.
type NodeError struct {
	Addr string
	Err  error
}

// Error says it in a line for each node.
func (u *Unanswered) Error() string {
	var b strings.Builder
	b.WriteString("no node could do this")
	for _, n := range u.Nodes {
		err := n.Err
		if e, ok := errors.AsType[*url.Error](err); ok { // which repeats the address
			err = e.Err
		}
		fmt.Fprintf(&b, "\n%s: %v", n.Addr, err)
	}
	return b.String()
}

// Unwrap returns the nodes' errors, first what was answered: that has a code. An unknown outcome comes before all,
// since the other nodes' refusals do not mean that nothing was done.
func (u *Unanswered) Unwrap() []error {
	var answered, silent []error
	for _, n := range u.Nodes {
		switch {
		case !errors.As(n.Err, new(*Error)):
			silent = append(silent, n.Err)
		case mayHaveApplied(n.Err):
			answered = append([]error{n.Err}, answered...)
		default:
			answered = append(answered, n.Err)
		}
	}
	return append(answered, silent...)
}

// New returns a Client. It does not connect.
func New(c Config) (*Client, error) {
	if len(c.Addrs) == 0 {
		return nil, errors.New("client: no address")
	}
	cl := &Client{cfg: c, routes: routesByName()}
	for i, addr := range c.Addrs {
		u, err := url.Parse(addr)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
			return nil, fmt.Errorf("client: %q is not an http or https URL", addr)
		}
		cl.nodes = append(cl.nodes, &node{at: i, base: strings.TrimRight(u.Scheme+"://"+u.Host+u.EscapedPath(), "/")})
	}
	if cl.cfg.Timeout <= 0 {
		cl.cfg.Timeout = 15 * time.Second
	}
	if cl.cfg.Attempts <= 0 {
		cl.cfg.Attempts = 2 * len(cl.nodes)
	}
	if cl.cfg.UserAgent == "" {
		cl.cfg.UserAgent = "lockstep-client"
	}
	if cl.cfg.HTTP == nil {
		cl.cfg.HTTP = &http.Client{
			Transport: &http.Transport{
				Proxy:               http.ProxyFromEnvironment,
				DialContext:         (&net.Dialer{Timeout: 3 * time.Second}).DialContext,
				TLSClientConfig:     c.TLS,
				TLSHandshakeTimeout: 5 * time.Second,
				MaxIdleConnsPerHost: 256,
				IdleConnTimeout:     90 * time.Second,
				ForceAttemptHTTP2:   true,
			},
			// The door never redirects, and credentials must not follow one.
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		}
	}
	return cl, nil
}

// Meta is what an answer says beside its body.
type Meta struct {
	Addr      string // of the node that answered
	Index     string // EPOCH.INDEX of the state it saw
	RequestID string
	Awaiting  []string // with WaitAll and a limit: not nil if the limit came first; the members that may still honour the old state
	Attempts  int
}

// options are those of one call.
type options struct {
	idempotencyKey string
	minIndex       string
	wait           string
	timeout        time.Duration
	stale          bool
	meta           *Meta
}

// Option changes one call.
type Option func(*options)

// IdempotencyKey makes calls with the same key one write. Without it the client makes one up for each
// call that changes something.
func IdempotencyKey(key string) Option { return func(o *options) { o.idempotencyKey = key } }

// MinIndex asks for a state that is at least as new as an answer's Meta.Index.
func MinIndex(index string) Option { return func(o *options) { o.minIndex = index } }

// WaitAll makes the call return when every member honours the change, or after limit; 0 is no limit.
func WaitAll(limit time.Duration) Option {
	return func(o *options) { o.wait, o.timeout = "all", limit }
}

// WaitNone makes the call return without waiting for other members.
func WaitNone() Option { return func(o *options) { o.wait = "none" } }

// Stale reads the node's own state without asking the leader.
func Stale() Option { return func(o *options) { o.stale = true } }

// WithMeta fills m when the call ends, failed or not.
func WithMeta(m *Meta) Option { return func(o *options) { o.meta = m } }

func collect(opts []Option) *options {
	o := &options{}
	for _, f := range opts {
		f(o)
	}
	if o.meta == nil {
		o.meta = &Meta{}
	}
	return o
}

// newKey returns an idempotency key that nobody else uses.
func newKey() string { return rand.Text() }

var routesByName = sync.OnceValue(func() map[string][]wire.Route {
	all := map[string][]wire.Route{}
	for _, rt := range wire.Routes() {
		all[rt.Name] = append(all[rt.Name], rt)
	}
	return all
})
