// Package sys is the only door that works while a node is sealed. It serves health, seal status, init, unseal and
// metrics. A caller with an operator's client certificate can also list the members.
//
// None of its routes needs the decrypted records. The door makes no decisions: the node decides who may initialize the
// cluster from where, and who may read the metrics. The most important invariant is that key shares, init tokens and
// secret access keys never reach a log line or an error. A secret in a request body goes only to the Node.
package sys

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"net/netip"
	"strings"

	"github.com/gorilla/mux"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// Aliases for the wire messages of the system routes.
type (
	Health       = wire.HealthAnswer
	SealStatus   = wire.SealStatus
	InitRequest  = wire.InitRequest
	InitAnswer   = wire.InitAnswer
	UnsealAnswer = wire.UnsealAnswer

	RootAccessKeyRequest = wire.RootAccessKeyRequest
	RootAccessKeyAnswer  = wire.RootAccessKeyAnswer
)

// Names of the system routes whose malformed or rejected requests are reported to Node.Refuse.
const (
	RouteInit    = wire.Init
	RouteUnseal  = wire.Unseal
	RouteCancel  = wire.CancelUnseal
	RouteRootKey = wire.NewRootKey

	RouteFailover      = wire.Failover
	RouteCollect       = wire.Collect
	RouteCancelCollect = wire.CancelCollect
)

// Caller describes the sender of a request, as far as a door without authentication can tell.
type Caller struct {
	Addr      string // host, without the port
	Loopback  bool   // whether the request came from this machine, and not through a proxy or a web page
	RequestID string // the id that the response carries
	UserAgent string // as claimed by the caller
	Host      string // the host name that the caller requested
	TLS       *tls.ConnectionState
}

// Node is the interface that the door needs from a node. Errors are *kms.Error. Methods are called concurrently.
type Node interface {
	Collector
	// Health reports which requests the node can currently serve. It does not block.
	Health() Health
	// SealStatus reports the progress of unsealing. It does not block.
	SealStatus() SealStatus
	// Init creates the cluster's keys. A caller that is not on loopback must present the init token.
	Init(ctx context.Context, who Caller, r *InitRequest) (*InitAnswer, error)
	// Unseal submits one key share. If cluster is true, the share is relayed to every sealed member. The parameter
	// attempt is the id of the share's unseal attempt, or "".
	Unseal(ctx context.Context, who Caller, share string, cluster bool, attempt string) (*UnsealAnswer, error)
	// UnsealRecipients lists the members to which Unseal relays shares. It does not block.
	UnsealRecipients() (*wire.UnsealRecipientsAnswer, error)
	// CancelUnseal discards the shares of the given unseal attempt.
	CancelUnseal(ctx context.Context, who Caller, attempt string) error
	// RootAccessKey creates a new access key for an account's root, if the caller presents a threshold of key shares.
	RootAccessKey(ctx context.Context, who Caller, q *RootAccessKeyRequest) (*RootAccessKeyAnswer, error)
	// Failover makes the nodes of a site the voters, if the caller presents a threshold of key shares.
	Failover(ctx context.Context, who Caller, q *ceremony.FailoverRequest) (*ceremony.FailoverAnswer, error)
	// StageFirst uploads one part of a backup to an uninitialized cluster, and RestoreFirst restores the uploaded
	// backup. A caller that is not on loopback must present the init token.
	StageFirst(ctx context.Context, who Caller, q *ceremony.StageSnapshotRequest) error
	RestoreFirst(ctx context.Context, who Caller, q *ceremony.RestoreSnapshotRequest) (*ceremony.RestoreSnapshotAnswer, error)
	// Refuse records that a request to the named system route was malformed or rejected with err. It returns the error
	// to send to the caller.
	Refuse(ctx context.Context, who Caller, name string, err error) error
	// SealedMembers lists the members while the node is sealed. The caller must have an operator's client certificate.
	// The client has proved that it holds the key of chain[0]. The Node must verify who issued that certificate.
	SealedMembers(ctx context.Context, who Caller, chain []*x509.Certificate) (*kms.MembersAnswer, error)
}

// Config configures a Door.
type Config struct {
	Node Node
	Door *door.Door
	// Concurrency limits the changes that are served at once, counted after the body is read. Further
	// requests get status 429. The default is 64.
	Concurrency int

	Metrics http.Handler // handler for GET /metrics; nil disables the route
	// MayScrape returns an error if the caller may not read the metrics. bearer is the token from the Authorization
	// header, or "" if there is none.
	MayScrape func(bearer string) error
}

// Door serves the system routes. It is safe for concurrent use.
type Door struct {
	node    Node
	door    *door.Door
	limiter *door.Limiter // limits the requests that change something

	metrics   http.Handler
	mayScrape func(bearer string) error
}

// New returns the door.
func New(c Config) *Door {
	if c.Concurrency <= 0 {
		c.Concurrency = 64
	}
	return &Door{node: c.Node, door: c.Door, limiter: door.NewLimiter(c.Concurrency), metrics: c.Metrics,
		mayScrape: c.MayScrape}
}

// Limiter returns the limiter for requests that change something.
func (d *Door) Limiter() *door.Limiter { return d.limiter }

// Mount adds the system routes to r. Call it before the REST door's Mount, because on a sealed node this door serves
// the list of members.
func (d *Door) Mount(r *mux.Router) {
	s := r.MatcherFunc(func(q *http.Request, _ *mux.RouteMatch) bool {
		return strings.HasPrefix(q.URL.Path, "/v1/sys/")
	}).Subrouter()
	paths := map[string]map[string]http.HandlerFunc{}
	for name, h := range map[string]http.HandlerFunc{
		wire.Health:       d.health,
		wire.SealStatusOf: d.sealStatus,
		wire.Init:         d.init,
		wire.Unseal:       d.unseal,
		wire.CancelUnseal: d.cancelUnseal,
		wire.NewRootKey:   d.createRootAccessKey,
		wire.Failover:     d.failover,

		wire.Collect:       d.collect,
		wire.CancelCollect: d.cancelCollect,

		wire.UnsealRecipients: d.unsealRecipients,
	} {
		rt := wire.SystemRoute(name)
		if paths[rt.Path] == nil {
			paths[rt.Path] = map[string]http.HandlerFunc{}
		}
		paths[rt.Path][rt.Method] = h
	}
	for path, methods := range paths {
		s.Path(path).Handler(d.door.Methods(methods))
	}
	r.MatcherFunc(func(q *http.Request, _ *mux.RouteMatch) bool {
		return q.Method == http.MethodOptions && q.URL.Path == "/"
	}).HandlerFunc(d.options)
	s.Path("/v1/sys/members").MatcherFunc(d.servesMembers).HandlerFunc(d.members)
	first := s.MatcherFunc(func(q *http.Request, _ *mux.RouteMatch) bool {
		return q.Method == http.MethodPost && !d.node.SealStatus().Initialized
	}).Subrouter()
	first.Path("/v1/sys/snapshot/stage").HandlerFunc(d.stage)
	first.Path("/v1/sys/snapshot/restore").HandlerFunc(d.restore)
	if rt := wire.SystemRoute(wire.Metrics); d.metrics != nil {
		r.MatcherFunc(door.Path(rt.Path)).Handler(d.door.Methods(map[string]http.HandlerFunc{rt.Method: d.scrape}))
	}
}

// servesMembers reports whether this door, rather than the REST door, serves a request for the list of members. That is
// so if the node is sealed and the caller presents only a client certificate. A sealed node cannot verify access keys.
func (d *Door) servesMembers(q *http.Request, _ *mux.RouteMatch) bool {
	return q.Method == http.MethodGet && certificates(q) != nil && q.Header["Authorization"] == nil && d.node.SealStatus().Sealed
}

// certificates returns the certificate chain that the client sent, or nil.
func certificates(q *http.Request) []*x509.Certificate {
	if q.TLS == nil {
		return nil
	}
	return q.TLS.PeerCertificates
}

func (d *Door) respond(w http.ResponseWriter, q *http.Request, status int, v any) {
	epoch, index := d.door.Index()
	d.door.Answer(w, q, status, epoch, index, v, door.AnyText)
}

// options serves OPTIONS /, which some load balancers send as their default health check. They read only the status.
func (d *Door) options(w http.ResponseWriter, q *http.Request) {
	w.Header().Set("Allow", "OPTIONS, POST")
	d.health(w, q)
}

func (d *Door) health(w http.ResponseWriter, q *http.Request) {
	h := d.node.Health()
	status := http.StatusOK
	switch {
	case !h.Initialized:
		status = http.StatusNotImplemented
	case !h.CanServeCrypto:
		status = http.StatusServiceUnavailable
		w.Header().Set("Retry-After", "1")
	}
	d.respond(w, q, status, h)
}

// scrape serves the metrics. Scrapes are not audited, because they are frequent and reveal nothing about any user.
func (d *Door) scrape(w http.ResponseWriter, q *http.Request) {
	if err := d.mayScrape(bearer(q)); err != nil {
		if kms.CodeOf(err) == kms.CodeUnauthenticated {
			w.Header().Set("WWW-Authenticate", `Bearer realm="lockstep metrics"`)
		}
		d.door.Refuse(w, q, "sys", err)
		return
	}
	d.metrics.ServeHTTP(w, q)
}

// bearer returns the bearer token (RFC 6750) if the request has exactly one Authorization header with that scheme, and
// otherwise "".
func bearer(q *http.Request) string {
	given := q.Header["Authorization"]
	if len(given) != 1 {
		return ""
	}
	scheme, token, _ := strings.Cut(given[0], " ")
	if !strings.EqualFold(scheme, "Bearer") {
		return ""
	}
	return token
}

func (d *Door) sealStatus(w http.ResponseWriter, q *http.Request) {
	d.respond(w, q, http.StatusOK, d.node.SealStatus())
}

// unsealRecipients needs no identity, because share holders have none, and a sealed node could not verify one.
func (d *Door) unsealRecipients(w http.ResponseWriter, q *http.Request) {
	answer, err := d.node.UnsealRecipients()
	if err != nil {
		d.door.Refuse(w, q, "sys", err)
		return
	}
	d.respond(w, q, http.StatusOK, answer)
}

func (d *Door) members(w http.ResponseWriter, q *http.Request) {
	members, err := d.node.SealedMembers(door.Context(w, q), d.Caller(w, q), certificates(q))
	if err != nil {
		d.door.Refuse(w, q, "sys", err)
		return
	}
	d.respond(w, q, http.StatusOK, members)
}

func (d *Door) init(w http.ResponseWriter, q *http.Request) {
	var in wire.InitRequest
	d.withBody(w, q, wire.Init, &in, func() (any, error) {
		return d.node.Init(door.Context(w, q), d.Caller(w, q), &in)
	})
}

// stage uploads one part of a backup to an uninitialized cluster. This door serves the upload and the restore, because
// such a cluster has no policies with which the gate could authorize them.
func (d *Door) stage(w http.ResponseWriter, q *http.Request) {
	var in ceremony.StageSnapshotRequest
	d.withBody(w, q, wire.Init, &in, func() (any, error) {
		return &kms.Empty{}, d.node.StageFirst(door.Context(w, q), d.Caller(w, q), &in)
	})
}

func (d *Door) restore(w http.ResponseWriter, q *http.Request) {
	var in ceremony.RestoreSnapshotRequest
	d.withBody(w, q, wire.Init, &in, func() (any, error) {
		door.Extend(w, door.MaxResponseTime)
		return d.node.RestoreFirst(door.Context(w, q), d.Caller(w, q), &in)
	})
}

// Caller describes the sender of a request. Loopback is false if a proxy forwarded the request or a web page triggered
// it. The real sender may then be on another machine, even if the connection is local. A service mesh's sidecar adds no
// header and connects from loopback, but to the pod's own address, so the destination must be loopback too.
func (d *Door) Caller(w http.ResponseWriter, q *http.Request) Caller {
	who := Caller{Addr: d.door.Source(q), RequestID: door.RequestID(w), UserAgent: q.UserAgent(), Host: q.Host, TLS: q.TLS}
	ip, err := netip.ParseAddr(door.Host(q))
	who.Loopback = err == nil && ip.Unmap().IsLoopback() && arrivedAtLoopback(q)
	for _, name := range []string{"Forwarded", "X-Forwarded-For", "X-Real-Ip", "Via", "Origin"} {
		if q.Header[name] != nil {
			who.Loopback = false
		}
	}
	return who
}

func arrivedAtLoopback(q *http.Request) bool {
	local, known := q.Context().Value(http.LocalAddrContextKey).(net.Addr)
	if !known {
		return false
	}
	to, err := netip.ParseAddrPort(local.String())
	return err == nil && to.Addr().Unmap().IsLoopback()
}

func (d *Door) unseal(w http.ResponseWriter, q *http.Request) {
	var in wire.UnsealRequest
	d.withBody(w, q, wire.Unseal, &in, func() (any, error) {
		// The response to the last share is sent only after every record has been decrypted.
		door.Extend(w, door.MaxResponseTime)
		defer door.Extend(w, 0) // An unauthenticated client gets no extra time to read the response.
		return d.node.Unseal(door.Context(w, q), d.Caller(w, q), string(in.Share), in.Cluster, in.AttemptID)
	})
}

func (d *Door) createRootAccessKey(w http.ResponseWriter, q *http.Request) {
	var in wire.RootAccessKeyRequest
	d.withBody(w, q, wire.NewRootKey, &in, func() (any, error) {
		return d.node.RootAccessKey(door.Context(w, q), d.Caller(w, q), &in)
	})
}

func (d *Door) failover(w http.ResponseWriter, q *http.Request) {
	var in ceremony.FailoverRequest
	d.withBody(w, q, wire.Failover, &in, func() (any, error) {
		door.Extend(w, door.MaxResponseTime)
		defer door.Extend(w, 0) // An unauthenticated client gets no extra time to read the response.
		return d.node.Failover(door.Context(w, q), d.Caller(w, q), &in)
	})
}

func (d *Door) cancelUnseal(w http.ResponseWriter, q *http.Request) {
	admitted := d.door.AdmitTo(d.limiter, w, q)
	defer admitted.Release()
	admitted.MarkEssential()
	if err := admitted.Refusal(); err != nil {
		d.refuse(w, q, wire.CancelUnseal, err)
		return
	}
	attempts := q.URL.Query()["attempt"]
	if len(attempts) != 1 || attempts[0] == "" {
		d.refuse(w, q, wire.CancelUnseal, kms.Errorf(kms.CodeInvalidRequest, "The query parameter \"attempt\" must "+
			"be given once. Use the attempt_id that was returned when a share was submitted."))
		return
	}
	if err := d.node.CancelUnseal(door.Context(w, q), d.Caller(w, q), attempts[0]); err != nil {
		d.door.Refuse(w, q, "sys", err)
		return
	}
	d.respond(w, q, http.StatusOK, d.node.SealStatus())
}

// refuse rejects a request to the named route with err, after the node has recorded the refusal. It is used when the
// request is malformed or the node is too busy.
func (d *Door) refuse(w http.ResponseWriter, q *http.Request, name string, err error) {
	d.door.Refuse(w, q, "sys", d.node.Refuse(door.Context(w, q), d.Caller(w, q), name, err))
}

// withBody serves a request to the named route. It decodes the body into the given struct, calls f, and responds with
// f's result. Only a few such requests run at a time, because anyone may send them and they cost more than a health
// check.
func (d *Door) withBody(w http.ResponseWriter, q *http.Request, name string, in any, f func() (any, error)) {
	admitted := d.door.AdmitTo(d.limiter, w, q)
	defer admitted.Release()
	admitted.MarkEssential()
	err := admitted.Refusal()
	if err == nil {
		err = door.Decode(admitted.Body, in)
	}
	if err != nil {
		d.refuse(w, q, name, err)
		return
	}
	answer, err := f()
	if err != nil {
		d.door.Refuse(w, q, "sys", err)
		return
	}
	d.respond(w, q, http.StatusOK, answer)
}
