// Package client is the Go client of Lockstep's REST API.
//
// Call [FromEnv], or [New] with the addresses of all nodes and an access key. Then call the method of an operation,
// such as [Client.CreateKey], [Client.Encrypt], [Client.Decrypt] or [Client.GenerateDataKey], with a request from
// package [kms]. Options such as [WaitAll] and [IdempotencyKey] follow the request, and [kms.CodeOf] returns the code
// of an error. [Client.Signer] and [Client.AEAD] make a key usable by crypto/tls, crypto/x509 and Tink.
//
// # Failover and retries
//
// The client tries the next address when a node cannot serve. It repeats a request only when that is safe: the request
// was never sent, only reads or computes, or has an idempotency key. The client adds such a key to writes itself. It
// never sends init, unseal or cancel twice.
//
// If a write was sent but its result did not arrive, the error has the code [kms.CodeOutcomeUnknown]. This includes a
// proxy's 502 or 504. To repeat such a write safely, give each of its calls the same [IdempotencyKey]. Submitting
// a single key share does not count as a write.
//
// After a 429 with the reason [kms.ReasonBusy], the client tries the next address at once. It asks the busy node again
// only after its Retry-After, and only if that is shorter than [Config.Timeout] and ends before the deadline. If no
// node serves the call, it returns the 429, unless a write may have been applied. Other 429s are returned at once.
//
// If a read or a cryptographic operation has no response after 300 ms, or sooner under a short deadline, the client
// also sends it to the next node and uses the first result. If all nodes are slow, about one call in ten does so. A
// write moves on early only while it has no connection, or if its node also ignores a health check. Later calls avoid a
// node that gave no response, until a health check in the background finds it serving. A read that is slow by nature,
// such as generating an RSA key pair, searching the audit log or reviewing access, moves on only as a write does.
//
// While a node is not responding, only one call at a time connects to it, and the others share its result. If that
// takes a second, another call tries too.
//
// With [Config.Site], operations go to the nodes of that site while one of them serves, and otherwise to other sites.
//
// After a failover, calls avoid the nodes that were left behind, once the client has reached one that took over.
//
// Calls about one node (health, seal status, init, unseal and seal) go to the first address, unless they ask for the
// whole cluster.
package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	randv2 "math/rand/v2"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/dial"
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

// Config configures a Client. Only Addrs is required.
type Config struct {
	Addrs           []string // base URLs, such as "https://node1:8200"
	AccessKeyID     string
	SecretAccessKey string
	SessionToken    string // sent as a bearer token, instead of the access key
	Region          string // "" means the first region that the cluster serves
	// Account is the account in which a TLS client certificate is authenticated; "" means the operator account. Access
	// keys and sessions do not need it, because they belong to one account.
	Account string
	TLS     *tls.Config   // nil means the system's roots
	HTTP    *http.Client  // nil means a default client, which accepts http:// only for this machine
	Timeout time.Duration // Timeout limits one attempt. The default is 15 s. The limit given to WaitAll is added to it.
	// Attempts is the total number of attempts over all addresses; 1 disables retries. The default is two per address.
	// Requests that are sent beside a slow attempt do not use up attempts. If a single address has served before, and
	// is now sealed or without a lease, the default is five, because a load balancer may yet choose another node.
	Attempts  int
	UserAgent string
	// Site is the site at which the program runs. The client then prefers that site's nodes among Addrs. It learns the
	// nodes' sites from their health, which it requests in the background every 5 s while it is in use.
	Site string
	// Spread makes operations try the first Spread of Addrs, or with [SpreadAll] all of them, in a random order that
	// New chooses. The others follow as listed. A fleet of clients then uses all of these nodes.
	Spread int
	// Certificate, if set, returns the client certificate for each request, in place of TLS.Certificates. When it
	// returns another pointer, the client replaces its connections. It is not used with HTTP. See [RenewedCertificate].
	Certificate func() *tls.Certificate
	// OnLongWait, if set, is told which sites are out of contact when a call with WaitAll has taken some seconds. The
	// list is empty if the caller may not list the sites. It is called from another goroutine, at most once for each
	// attempt, and never in a cluster without sites.
	OnLongWait func([]kms.AwaitedSite)
	// OnLeftBehind, if set, is told the addresses that the client stops using because another site has taken over. It
	// is called by the call that finds them.
	OnLeftBehind func(addrs []string)
	// Session, if set, returns the session token for each call that needs an identity. It may log in with
	// c.AssumeRoleWithWebIdentity, and should cache the token. If a node rejects a token, Session is called once more,
	// with that token in rejected. It must be safe for concurrent use. See [TokenFile.Session].
	Session func(ctx context.Context, c *Client, rejected string) (string, error)
}

// SpreadAll is the [Config.Spread] that includes every address.
const SpreadAll = math.MaxInt

func (c *Config) redact() {
	for _, secret := range []*string{&c.SecretAccessKey, &c.SessionToken} {
		if *secret != "" {
			*secret = kms.SensitiveString(*secret).String()
		}
	}
}

// Format implements fmt.Formatter. It prints the fields, with SecretAccessKey and SessionToken redacted. Package fmt
// does not call it for a Config in an unexported field.
func (c Config) Format(f fmt.State, _ rune) {
	type config Config // without this method
	c.redact()
	fmt.Fprintf(f, fmt.FormatString(f, 'v'), config(c)) // Other verbs would print the private keys in TLS.
}

// Client calls one cluster. It is safe for concurrent use.
type Client struct {
	cfg     Config
	nodes   []*node
	order   []*node // nodes in the order of Config.Spread
	routing *routing
	routes  map[string][]wire.Route // by name
	ranking *ranking                // nil without Config.Site, or with a single address
	seen    *sightings
	// mayBeBalanced is set for a single address and the default of Config.Attempts.
	mayBeBalanced bool

	// authorization returns the header of the access key or token. As a function, it hides them from fmt even where
	// Format is not called, as in an unexported field.
	authorization func() string
}

// Format implements fmt.Formatter. It prints the configuration, as [Config.Format] does.
func (c Client) Format(f fmt.State, verb rune) { c.cfg.Format(f, verb) }

// node is one of the configured addresses.
type node struct {
	baseURL string
	index   int // index in Client.nodes

	proxy func(*http.Request) (*url.URL, error) // only for error messages; nil with Config.HTTP
}

// Error is an error response from a node. It unwraps to the *kms.Error.
type Error struct {
	Err       *kms.Error // code, message, reason and when to retry
	Status    int
	RequestID string // identifies the request in the node's log and audit trail
	Addr      string // address of the node that responded
}

// Error returns the message, the error code and, if the response came from a node, the request ID.
func (e *Error) Error() string {
	if e.RequestID == "" { // The response did not come from a node.
		return fmt.Sprintf("%s (%s)", e.Err.Message, e.Err.Code)
	}
	return fmt.Sprintf("%s (%s, request %s)", e.Err.Message, e.Err.Code, e.RequestID)
}

// Unwrap returns the *kms.Error.
func (e *Error) Unwrap() error { return e.Err }

// Unanswered is the error returned when several nodes were tried and none could serve the request. It holds each node's
// error.
type Unanswered struct{ Nodes []NodeError } // in the order of the addresses

// NodeError says why one node could not serve the request.
type NodeError struct {
	Addr string
	Err  error
}

// Error lists each node's error on its own line.
func (u *Unanswered) Error() string {
	var b strings.Builder
	b.WriteString("no node could serve the request")
	for _, n := range u.Nodes {
		err := n.Err
		if e, ok := errors.AsType[*url.Error](err); ok { // A url.Error would repeat the address.
			err = e.Err
		}
		fmt.Fprintf(&b, "\n%s: %v", n.Addr, err)
	}
	return b.String()
}

// Unwrap returns the nodes' errors, the most informative first. First come those that say that the write may have
// been applied, because a rejection by another node does not rule that out. Then come the other error responses, and
// last the transport errors, which have no error code.
func (u *Unanswered) Unwrap() []error {
	var unknown, unrecorded, answered, busy, silent []error
	for _, n := range u.Nodes {
		switch {
		case kms.CodeOf(n.Err) == kms.CodeOutcomeUnknown:
			unknown = append([]error{n.Err}, unknown...)
		case kms.CodeOf(n.Err) == kms.CodeAuditBlocked:
			unrecorded = append(unrecorded, n.Err)
		case !errors.As(n.Err, new(*Error)):
			silent = append(silent, n.Err)
		case isBusy(n.Err): // It says that nothing was changed, which another node's error may not.
			busy = append(busy, n.Err)
		default:
			answered = append(answered, n.Err)
		}
	}
	return slices.Concat(unknown, unrecorded, answered, busy, silent)
}

// New returns a Client. It does not connect.
func New(c Config) (*Client, error) {
	if len(c.Addrs) == 0 {
		return nil, errors.New("client: no address")
	}
	cl := &Client{cfg: c, routes: routesByName(), routing: &routing{avoided: map[*node]avoidance{}}}
	for i, addr := range c.Addrs {
		u, err := url.Parse(addr)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
			return nil, fmt.Errorf("client: %q is not an http or https URL", dial.WithoutUser(addr))
		}
		if err := dial.CheckPrivate(u); err != nil && c.HTTP == nil { // Another transport may be a tunnel.
			return nil, fmt.Errorf("client: %w", err)
		}
		cl.nodes = append(cl.nodes,
			&node{index: i, baseURL: strings.TrimRight(u.Scheme+"://"+u.Host+u.EscapedPath(), "/")})
	}
	cl.spread()
	cl.takeCredentials()
	cl.seen = newSightings(cl)
	if c.Site != "" && len(cl.nodes) > 1 {
		cl.ranking = newRanking(cl)
	}
	if cl.cfg.Timeout <= 0 {
		cl.cfg.Timeout = 15 * time.Second
	}
	if cl.cfg.Attempts <= 0 {
		cl.cfg.Attempts = 2 * len(cl.nodes)
		cl.mayBeBalanced = len(cl.nodes) == 1
	}
	if cl.cfg.UserAgent == "" {
		cl.cfg.UserAgent = "lockstep-client"
	}
	if cl.cfg.HTTP == nil {
		for _, n := range cl.nodes {
			n.proxy = http.ProxyFromEnvironment
		}

		cl.cfg.HTTP = &http.Client{
			Transport: newTransport(c),
			// The API never redirects, and credentials must not be sent to a redirect's target.
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		}
	}
	return cl, nil
}

func (c *Client) spread() {
	c.order = slices.Clone(c.nodes)
	first := c.order[:min(max(c.cfg.Spread, 0), len(c.order))]
	randv2.Shuffle(len(first), reflect.Swapper(first))
	c.routing.preferred.Store(int32(c.order[0].index))
}

// As returns a client that takes its credentials, Session, Account, Region and UserAgent from cfg. It shares all else
// with c, including its connections, their TLS certificate, and what it knows about the nodes.
func (c *Client) As(cfg Config) *Client {
	d := *c
	d.cfg.AccessKeyID = cfg.AccessKeyID
	d.cfg.SecretAccessKey = cfg.SecretAccessKey
	d.cfg.SessionToken = cfg.SessionToken
	d.cfg.Session = cfg.Session
	d.cfg.Account = cfg.Account
	d.cfg.Region = cfg.Region
	d.cfg.UserAgent = cmp.Or(cfg.UserAgent, c.cfg.UserAgent)
	d.takeCredentials()
	return &d
}

// takeCredentials moves the secrets of c.cfg into c.authorization.
func (c *Client) takeCredentials() {
	header := ""
	switch {
	case c.cfg.SessionToken != "":
		header = "Bearer " + c.cfg.SessionToken
	case c.cfg.AccessKeyID != "":
		header = "Basic " + base64.StdEncoding.EncodeToString([]byte(c.cfg.AccessKeyID+":"+c.cfg.SecretAccessKey))
	}
	c.authorization = func() string { return header }
	c.cfg.redact()
}

// Meta holds the metadata of a response.
type Meta struct {
	Addr      string // address of the node that responded
	Index     string // version of the replicated state that the node used, as EPOCH.INDEX; see MinIndex
	RequestID string
	// Awaiting lists the members that may not have seen the change yet. It is non-nil only if the limit given to
	// WaitAll expired.
	Awaiting []string
	Attempts int
	// AwaitingSites lists the sites of the members in Awaiting, and for how long they may serve without the change.
	// After a revocation without WaitAll, it lists the sites that are out of contact and may still serve.
	AwaitingSites []kms.AwaitedSite
	// SkippedVersions lists the versions of a secret that a delete, undelete or destroy named but that do not exist.
	SkippedVersions []int
	// Unconfirmed lists the members that may still serve without a revocation that was made without WaitAll.
	Unconfirmed []string
	// Warning says that the request succeeded, but may not have done what was meant.
	Warning string
}

// options holds the options of one call.
type options struct {
	idempotencyKey string
	minIndex       string
	wait           string
	timeout        time.Duration
	stale          bool
	noTimeout      bool
	ifNewest       bool // the present attempt carries wire.HeaderIfNewest
	meta           *Meta
	answer         any // receives the response; each hedged attempt has its own
}

// Option configures one call.
type Option func(*options)

// IdempotencyKey makes all calls with the same key count as one write. Without this option, the client generates a new
// key for each call that changes something.
func IdempotencyKey(key string) Option { return func(o *options) { o.idempotencyKey = key } }

// MinIndex makes the node serve the call from a state that is at least as new as an earlier response. Pass that
// response's Meta.Index.
func MinIndex(index string) Option { return func(o *options) { o.minIndex = index } }

// NoTimeout lifts Config.Timeout for a call that may take long, such as a merge. Only the context then limits it.
func NoTimeout() Option { return func(o *options) { o.noTimeout = true } }

// WaitAll makes a write wait until every member has stopped serving requests from the old state. The wait ends early
// when the time limit expires. A limit of 0 means no limit.
func WaitAll(limit time.Duration) Option {
	return func(o *options) { o.wait, o.timeout = "all", limit }
}

// WaitNone makes a write return without waiting for the other members to see the change.
func WaitNone() Option { return func(o *options) { o.wait = "none" } }

// Stale makes the call read the node's local state without contacting the leader.
func Stale() Option { return func(o *options) { o.stale = true } }

// WithMeta fills in m when the call ends, even if the call fails.
func WithMeta(m *Meta) Option { return func(o *options) { o.meta = m } }

func applyOptions(opts []Option) *options {
	o := &options{}
	for _, f := range opts {
		f(o)
	}
	if o.meta == nil {
		o.meta = &Meta{}
	}
	return o
}

// newIdempotencyKey returns a random idempotency key.
func newIdempotencyKey() string { return rand.Text() }

var routesByName = sync.OnceValue(func() map[string][]wire.Route {
	all := map[string][]wire.Route{}
	for _, rt := range wire.Routes() {
		all[rt.Name] = append(all[rt.Name], rt)
	}
	return all
})
