// Package aws has what the doors for AWS's clients share: they turn an HTTP request into a call of the service, and the service's refusals
// into errors that AWS's clients know.
//
// It promises that only a signature (AWS Signature Version 4) proves an identity here. Like AWS, it authenticates a request first and only
// then says what else is wrong with it, unless the request cannot be read at all. It decides nothing else. The invariant that matters most:
// the region and the identity of a call are those that were signed.
package aws

import (
	"context"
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

// Service is what the doors call; *service.Service is one.
type Service interface {
	Do(ctx context.Context, c *gate.Call) (*gate.Result, error)
}

// Config is what New needs.
type Config struct {
	Service Service
	Door    *door.Door
	// Named reports whether a Host header has a name of this node; nil: every one has.
	Named func(host string) bool
}

// Edge takes requests for all doors that share it. It is safe for concurrent use.
type Edge struct {
	*door.Door
	service Service
	named   func(host string) bool
}

// New returns an Edge.
func New(c Config) *Edge {
	return &Edge{Door: c.Door, service: c.Service, named: c.Named}
}

// Scope is what a door accepts in the scope of a signature.
type Scope struct {
	Name     string   // of the door, for audit records and metrics
	Services []string // as SigV4 scopes name them
	Regions  []string // nil: those that are served
}

// Request is one operation that a door has read from a request.
type Request struct {
	Operation *kms.Operation
	Request   any   // of the operation's request type; nil beside Malformed and Refused
	Malformed error // what is wrong with it; told once the caller is authenticated
	// Refused is why nothing of the request is looked at and nobody is authenticated: the body could not be read to its
	// end, or too many are served.
	Refused error
	Region  string // "" for the one that was signed

}

// Do has the service do what was read from q, whose body is body. Errors are *kms.Error; a Result stands beside
// one when the verdict was taken on a state. Why a call failed is in the log then.
func (e *Edge) Do(w http.ResponseWriter, q *http.Request, body []byte, s *Scope, r Request) (*gate.Result, error) {
	source := e.Source(q)
	c := &gate.Call{
		Operation: r.Operation,
		Request:   r.Request,

		Refused:   r.Refused,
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
		c.IdempotencyKey = sigv4.InvocationID(q.Header) // a signed change that is sent again is one change
	}
	result, err := e.service.Do(q.Context(), c)
	if err != nil {
		e.Failed(w, q, err)
		err = e.hint(err, q.Host)
	}
	return result, err
}

// hint adds to the refusal of a signature what is the likely cause when the request came for a host that this node is not: a proxy
// put it in place of the one that was signed.
func (e *Edge) hint(err error, host string) error {
	f, ok := Failure(err)
	if !ok || f.Message != sigv4.MismatchMessage || e.named == nil || e.named(host) {
		return err
	}
	hinted := *f
	hinted.Message += fmt.Sprintf(" The request came for the host %q, which is no name of this node: a proxy has to pass on the Host header that the client signed.", kms.Printable(host))
	return kms.AsError(err).WithCause(&hinted)
}

// Failure returns why a request is not authenticated; ok is false for every other error.
func Failure(err error) (f *auth.Failure, ok bool) {
	if kms.CodeOf(err) != kms.CodeUnauthenticated {
		return nil, false
	}
	if errors.As(err, &f) {
		return f, true
	}
	return &auth.Failure{Kind: auth.FailureMissing, Message: "Missing Authentication Token"}, true
}

// Write answers a request: the request id in the header that AWS's clients read, the state that the answer saw, and,
// with an error that will pass, when to try again.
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

// retryAfter returns when to try again after err, at least a second; 0 when that would not help.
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
