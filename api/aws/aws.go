// Package aws holds the code shared by the doors that serve AWS clients. It turns an HTTP request into a call to the
// service, and the service's errors into errors that AWS clients understand.
//
// Only an AWS Signature Version 4 signature proves an identity at these doors. As at AWS, a request is authenticated
// before any other problem with it is reported, unless the request cannot be read at all. All other decisions are left
// to the service. The most important invariant is that a call runs with the region and the identity that the client
// signed.
package aws

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/sigv4"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// Service is the interface that the doors call. *service.Service implements it.
type Service = door.Service

// Config configures an Edge.
type Config struct {
	Service Service
	Door    *door.Door
	// Named reports whether the value of a Host header is one of this node's names. If Named is nil, every host counts
	// as a name of this node.
	Named func(host string) bool
}

// Edge passes requests from the AWS doors to the service and writes their responses. It is safe for concurrent use.
type Edge struct {
	*door.Door
	service   Service
	isOwnHost func(host string) bool
}

// New returns an Edge.
func New(c Config) *Edge {
	return &Edge{Door: c.Door, service: c.Service, isOwnHost: c.Named}
}

// Scope describes the signature scopes that a door accepts.
type Scope struct {
	Name     string   // the door's name, for audit records and metrics
	Services []string // service names as they appear in SigV4 scopes
	Regions  []string // nil means all served regions
}

// Request is an operation that a door has decoded from an HTTP request.
type Request struct {
	Operation *kms.Operation
	Request   any    // a value of the operation's request type; nil if the request is malformed or was not admitted
	Malformed error  // why the request is invalid; reported after the caller is authenticated
	Region    string // "" means the region in the signature
}

// Do passes the decoded request r to the service, with the credentials of the HTTP request q. It logs a failure and
// returns it as a *kms.Error. A Result may accompany the error, to tell which version of the replicated state the
// service used.
func (e *Edge) Do(w http.ResponseWriter, q *http.Request, in *door.Admission, s *Scope,
	r Request) (*gate.Result, error) {
	source, body := e.Source(q), in.Body
	c := &gate.Call{
		Operation: r.Operation,
		Request:   r.Request,
		Malformed: r.Malformed,
		RequestID: door.RequestID(w),
		Source:    source,
		UserAgent: q.UserAgent(),
		Door:      s.Name,
		TLS:       q.TLS != nil,
		Region:    r.Region,
		Auth: auth.Request{Method: q.Method, Host: q.Host, RawPath: q.URL.EscapedPath(), RawQuery: q.URL.RawQuery, Header: q.Header,
			Source: source, TLS: q.TLS, Services: s.Services, Regions: s.Regions, Signed: true, Untyped: true},
	}
	if len(body) > 0 {
		c.Auth.BodySHA256 = func() [32]byte { return sha256.Sum256(body) }
	}
	if c.Region == "" {
		c.Region = sigv4.Region(q.Header)
	}
	if c.Operation.Mutates {
		c.IdempotencyKey = cmp.Or(q.Header.Get(wire.HeaderIdempotencyKey), sigv4.InvocationID(q.Header))
	}
	result, err := in.Do(q.Context(), e.service, c)
	if err != nil {
		e.Failed(w, q, err)
		e.ShedConnection(w, q, err)
		err = e.addHostHint(err, q.Host)
	}
	return result, err
}

// addHostHint extends the message of a signature mismatch if host is not a name of this node. The likely cause is then
// that a proxy replaced the Host header that the client signed. Other errors are returned unchanged.
func (e *Edge) addHostHint(err error, host string) error {
	f, ok := Failure(err)
	if !ok || !f.Signature || e.isOwnHost == nil || e.isOwnHost(host) {
		return err
	}
	hinted := *f
	hinted.Message += fmt.Sprintf(" The request was for host %q, which is not a name of this node. A proxy must "+
		"forward the Host header that the client signed.", kms.Printable(host))
	return kms.AsError(err).WithCause(&hinted)
}

// Failure returns the reason for an authentication error. ok is false for any other error.
func Failure(err error) (f *auth.Failure, ok bool) {
	if kms.CodeOf(err) != kms.CodeUnauthenticated {
		return nil, false
	}
	if errors.As(err, &f) {
		return f, true
	}
	return &auth.Failure{Kind: auth.FailureMissing, Message: "Missing Authentication Token"}, true
}

// Write sends a response. Its headers carry the request id, under the name that AWS clients read, and the version of
// the replicated state that was used. If err is temporary, it also sets Retry-After.
func (e *Edge) Write(w http.ResponseWriter, q *http.Request, status int, contentType string, r *gate.Result, err error, body []byte) {
	h := w.Header()
	h["X-Amzn-Requestid"] = h[wire.HeaderRequestID]
	h["Content-Type"] = []string{contentType}
	h["Cache-Control"] = []string{"no-store"}
	epoch, index := e.Index()
	if r != nil {
		epoch, index = r.Epoch, r.Index
	}
	h[wire.HeaderIndex] = []string{door.FormatIndex(epoch, index)}
	h["Content-Length"] = []string{strconv.Itoa(len(body))}
	if after := retryAfter(err); after > 0 {
		h["Retry-After"] = []string{strconv.FormatInt(int64((after+time.Second-1)/time.Second), 10)}
	}
	w.WriteHeader(status)
	e.Send(w, q, body)
}

// retryAfter returns how long a client should wait before it retries after err. The result is at least a second, or 0
// if a retry would not help.
func retryAfter(err error) time.Duration {
	if err == nil {
		return 0
	}
	e := kms.AsError(err)
	if e.Code.Class() == kms.ClassUnavailable || e.Code == kms.CodeThrottled {
		return max(time.Second, e.RetryAfter)
	}
	return 0
}
