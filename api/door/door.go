package door

import (
	"context"
	"log"
	"log/slog"
	"net"
	"net/http"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/gorilla/mux"

	"github.com/lockstep-kms/lockstep/api/lean"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/connlimit"
	"github.com/lockstep-kms/lockstep/internal/trace"
	"github.com/lockstep-kms/lockstep/kms"
)

// These limits apply to a whole server. A handler that legitimately takes longer, such as a write that waits for every
// member, extends its own write deadline.
const (
	headerTimeout  = 10 * time.Second // for reading the request line, the headers, and a body that no handler reads
	idleTimeout    = 3 * time.Minute  // between two requests on a connection
	writeTimeout   = time.Minute      // from the end of the headers to the end of the response
	headerLimit    = 32 << 10         // bytes of the request line and headers
	maxUnsentBytes = 64 << 20         // total bytes of large responses that clients have not read yet
)

// Config holds the limits and callbacks of a Door. The zero value is usable.
type Config struct {
	// Index returns the current version of the node's replicated state; see FormatIndex. A response reports this
	// version if the request did not read the state.
	Index func() (epoch, index uint64)
	// Source returns the client address of a request, given the peer's address and the values of X-Forwarded-For. By
	// default only the peer's address is used.
	Source func(peer string, forwarded []string) string
	// Refused is called for every request that a door rejects without calling the service. It lets the node count these
	// requests, which the service's metrics miss. door is one of Names, "sys", or NoDoor.
	Refused     func(door string, code kms.Code)
	Logger      *slog.Logger
	BodyLimit   int64         // bytes of a request body, default 1 MiB
	BodyTimeout time.Duration // time allowed for reading a request body, default 10 s
	LargeBodies int           // concurrent requests with a body over 64 KiB, default 32
	// Concurrency is the number of requests that all doors together serve at a time. A request counts once its body is
	// read. Further requests are throttled. The default is 4096.
	Concurrency int
	// QueueTime is how long a request waits for a slot of a Limiter before it is throttled.
	QueueTime time.Duration
	// SpareMemory returns how many bytes the requests in progress may use together. It is called for every request. If
	// it is nil, only the number of requests is limited.
	SpareMemory func() int64
	// MaxConnections returns the limit of client connections on all ports together. It is called for every new
	// connection. The default is DefaultMaxConnections.
	MaxConnections func() int
	// MinConnections, if set, returns how far large requests on Metered listeners can lower that limit.
	MinConnections func() int
	// MissesSite, if set, reports whether another site may have taken over; see wire.HeaderIfNewest.
	MissesSite func() bool
	// CanServe, if set, reports whether the node can serve cryptographic operations; see ShedConnection.
	CanServe func() bool
}

// Door holds the state and limits that all HTTP doors of a node share. It is safe for concurrent use.
type Door struct {
	// Serving limits the number of requests that all doors together serve at a time.
	Serving *Limiter

	index           func() (epoch, index uint64)
	source          func(peer string, forwarded []string) string
	onRefused       func(door string, code kms.Code)
	missesSite      func() bool
	canServe        func() bool
	log             *slog.Logger
	bodyLimit       int64
	bodyTimeout     time.Duration
	largeBodies     *Limiter          // limits requests with a large body
	unsentBudget    *connlimit.Budget // limits large responses that are being written
	memory          *memoryBudget
	waiting         waitingRoom
	queueTime       time.Duration
	conns           *connlimit.Pool
	fullLogged      atomic.Pointer[time.Time]
	buffers         buffers
	refusals        refusalLog
	jsonContentType []string // Content-Type header value; shared and never modified
	noStore         []string // Cache-Control header value; shared and never modified
	newline         []byte
}

// New returns a Door.
func New(c Config) *Door {
	d := &Door{
		missesSite: c.MissesSite,
		canServe:   c.CanServe,
		index:      c.Index, source: c.Source, onRefused: c.Refused, log: c.Logger, bodyLimit: c.BodyLimit,
		bodyTimeout:     c.BodyTimeout,
		jsonContentType: []string{"application/json"}, noStore: []string{"no-store"}, newline: []byte("\n")}
	if d.index == nil {
		d.index = func() (uint64, uint64) { return 0, 0 }
	}
	if d.onRefused == nil {
		d.onRefused = func(string, kms.Code) {}
	}
	if d.log == nil {
		d.log = slog.New(slog.DiscardHandler)
	}
	if d.bodyLimit <= 0 {
		d.bodyLimit = 1 << 20
	}
	if d.bodyTimeout <= 0 {
		d.bodyTimeout = 10 * time.Second
	}
	if c.LargeBodies <= 0 {
		c.LargeBodies = 32
	}
	d.largeBodies, d.unsentBudget = NewLimiter(c.LargeBodies), connlimit.New(maxUnsentBytes)
	if c.Concurrency <= 0 {
		c.Concurrency = 4096
	}
	d.Serving, d.memory = NewLimiter(c.Concurrency), newMemoryBudget(c.SpareMemory)
	d.queueTime = c.QueueTime
	d.waiting.places, d.waiting.byShare = placesPerSlot*c.Concurrency, map[string]holding{}
	if c.MaxConnections == nil {
		c.MaxConnections = func() int { return DefaultMaxConnections }
	}
	d.conns = connlimit.NewPool(c.MaxConnections, d.logFull)
	if c.MinConnections != nil {
		d.conns.Floor = c.MinConnections
	}
	return d
}

// Index returns the current epoch and index of the node's state.
func (d *Door) Index() (epoch, index uint64) { return d.index() }

// Router returns an empty router on which doors mount their routes. It matches the path as it was
// sent, so an escaped slash never splits a segment, and it never redirects.
func (d *Door) Router() *mux.Router {
	r := mux.NewRouter().UseEncodedPath().SkipClean(true).StrictSlash(false)
	r.NotFoundHandler = http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		d.Refuse(w, q, NoDoor, notFoundError(r, q))
	})
	return r
}

// Routed returns a handler that dispatches requests with r. Unlike r.ServeHTTP, it does not copy each request twice to
// attach the path variables. Handlers must therefore read those variables with Variable, not with mux.Vars.
func Routed(r *mux.Router) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		var found mux.RouteMatch
		if !r.Match(q, &found) || found.Handler == nil {
			found.Handler = r
		}
		found.Handler.ServeHTTP(w, q)
	})
}

// Methods returns the handler for one path. It dispatches on the request's method, and responds with 405 if the method
// has no handler. A GET handler also serves HEAD.
func (d *Door) Methods(byMethod map[string]http.HandlerFunc) http.Handler {
	names := make([]string, 0, len(byMethod)+1)
	for _, m := range []string{"GET", "HEAD", "POST", "PUT", "DELETE"} {
		if byMethod[m] != nil || m == "HEAD" && byMethod["GET"] != nil {
			names = append(names, m)
		}
	}
	allow := strings.Join(names, ", ")
	return http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		serve := byMethod[q.Method]
		if serve == nil && q.Method == http.MethodHead {
			serve = byMethod[http.MethodGet]
		}
		if serve == nil {
			w.Header().Set("Allow", allow)
			d.Refuse(w, q, NoDoor, kms.Errorf(kms.CodeMethodNotAllowed, "This path accepts only %s.", allow))
			return
		}
		serve(w, q)
	})
}

// Handler wraps a handler with the steps that precede routing. It assigns a request id, joins the request's trace and
// validates the path. It also responds with an error if the wrapped handler panics.
func (d *Door) Handler(next http.Handler) http.Handler { return d.HandlerWith(next, d.Error) }

// HandlerWith is like Handler, for a listener with its own error format. The function fail writes the error responses.
func (d *Door) HandlerWith(next http.Handler, fail func(http.ResponseWriter, *http.Request, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		w.Header()[wire.HeaderRequestID] = []string{NewRequestID()}
		if parent := q.Header["Traceparent"]; len(parent) == 1 {
			if id, ok := trace.Parse(parent[0]); ok {
				q = q.WithContext(trace.With(q.Context(), trace.Request{ID: RequestID(w), Trace: id}))
			}
		}
		defer d.recoverPanic(w, q, fail)
		if err := checkPath(q); err != nil {
			d.Refused(NoDoor, kms.CodeOf(err))
			fail(w, q, err)
			return
		}
		if q.Header[wire.HeaderIfNewest] != nil && d.missesSite != nil && d.missesSite() {
			fail(w, q, errCompareEpochs())
			return
		}
		next.ServeHTTP(w, q)
	})
}

// errCompareEpochs is no 503, because load balancers would count that against a node that serves.
func errCompareEpochs() error {
	e := kms.Errorf(kms.CodeConflict,
		"Another site is unreachable and may have taken over in a failover. The request was not processed.")
	e.Reason = wire.ReasonCompareEpochs
	return e
}

// RequestID returns the id that Handler gave the request.
func RequestID(w http.ResponseWriter) string {
	if v := w.Header()[wire.HeaderRequestID]; len(v) == 1 {
		return v[0]
	}
	return ""
}

// Context returns the request's context with the request id attached, so that log lines include the id.
func Context(w http.ResponseWriter, q *http.Request) context.Context {
	return trace.With(q.Context(), trace.Request{ID: RequestID(w), Trace: trace.From(q.Context()).Trace})
}

// Source returns the address that a request comes from, without a port.
func (d *Door) Source(q *http.Request) string {
	peer := Host(q)
	if d.source == nil {
		return peer
	}
	return d.source(peer, q.Header["X-Forwarded-For"])
}

// Host returns the address of the peer without its port. It ignores proxy headers.
func Host(q *http.Request) string {
	addr := q.RemoteAddr
	if i := strings.LastIndexByte(addr, ':'); i >= 0 {
		addr = addr[:i]
	}
	return strings.Trim(addr, "[]")
}

func (d *Door) recoverPanic(w http.ResponseWriter, q *http.Request, fail func(http.ResponseWriter, *http.Request,
	error)) {
	p := recover()
	if p == nil {
		return
	}
	if p == http.ErrAbortHandler {
		panic(p)
	}
	// The panic value may contain request data, so only the stack is logged.
	d.log.ErrorContext(Context(w, q), "panic in a handler", "method", q.Method, "stack", string(debug.Stack()))
	fail(w, q, kms.AsError(errPanic{}))
}

type errPanic struct{}

func (errPanic) Error() string { return "a handler panicked" }

// checkPath rejects a path that different parsers could interpret differently.
func checkPath(q *http.Request) error {
	sent := q.URL.RawPath
	if sent == "" {
		sent = q.URL.Path // The path has no escapes that affect routing.
	} else if q.URL.EscapedPath() != sent {
		// EscapedPath has encoded the path anew, which turns an escaped slash into a real slash. The router would then
		// match a different path than the client sent.
		return kms.Errorf(kms.CodeInvalidRequest, "The path contains characters that must be percent-encoded.")
	}
	if !utf8.ValidString(q.URL.Path) || strings.ContainsFunc(q.URL.Path, func(r rune) bool { return r < 0x20 || r == 0x7f || r == '\\' }) {
		return kms.Errorf(kms.CodeInvalidRequest,
			"The path contains invalid UTF-8, a control character or a backslash.")
	}
	if !strings.Contains(sent, "/.") && !strings.Contains(sent, "%") {
		return nil
	}
	for segment := range strings.SplitSeq(sent, "/") {
		if s := strings.ReplaceAll(strings.ToLower(segment), "%2e", "."); s == "." || s == ".." {
			return kms.Errorf(kms.CodeInvalidRequest, "The path contains a dot segment.")
		}
	}
	return nil
}

// Server returns an http.Server for h with a door's timeouts, size limits and connection limits. The caller configures
// TLS and starts listening.
func (d *Door) Server(h http.Handler) *http.Server {
	return &http.Server{Handler: h, ReadHeaderTimeout: headerTimeout, ReadTimeout: headerTimeout,
		IdleTimeout: idleTimeout, WriteTimeout: writeTimeout, MaxHeaderBytes: headerLimit, ConnState: d.track,
		ConnContext: withConn, DisableGeneralOptionsHandler: true, ErrorLog: log.New(errorLog{d.log}, "", 0),
		MaxHeaderValueCount: headerLimit} // Only their size limits headers. The default is 500 fields.
}

// Lean wraps l in a lean.Listener, which serves simple HTTP/1.1 requests faster than net/http does. The listener may
// serve every REST and AWS operation, except those that stream their response. Rare operations are included because
// clients use one connection for all operations. A single request that is left to net/http would move that connection
// there for good.
func Lean(l net.Listener, s *http.Server) *lean.Listener {
	var streams []string
	for _, rt := range wire.Routes() {
		if rt.Stream {
			streams = append(streams, rt.Path)
		}
	}
	return lean.Listen(l, s, func(path string) bool {
		return path == "/" || strings.HasPrefix(path, "/v1/") && !slices.Contains(streams, path)
	})
}
