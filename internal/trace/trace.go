// Package trace carries a request's ID and its caller's trace ID into log lines, audit records and the calls that nodes
// make on behalf of the request.
//
// Traces follow W3C Trace Context, level 1 (https://www.w3.org/TR/trace-context-1/). Lockstep neither creates nor
// exports spans. It reads the traceparent header, records the trace ID wherever it records the request ID, and forwards
// the trace and parent to other nodes unchanged.
//
// The tracestate header is dropped, because only programs that add to it need it. Requests to OpenID Connect issuers
// carry neither header: one such request can serve many callers, and issuers have no need to see traces.
//
// A malformed traceparent header is treated as absent.
package trace

import (
	"context"
	"encoding/hex"
	"strings"
)

// ID identifies the trace that a request belongs to and the caller's span in that trace. The zero value means no trace.
type ID struct {
	Trace  [16]byte
	Parent [8]byte
	Flags  byte // bit 0 is the sampled flag
}

// Version 00 of traceparent has this form:
//
//	00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01
//	version 2 | trace id 32 | parent id 16 | flags 2     lower-case hexadecimal digits between hyphens
//
// Later versions start with the same four fields, and any further data starts with a hyphen.
const (
	traceparentLength = 55
	traceOffset       = 3
	parentOffset      = 36
	flagsOffset       = 53
)

// Parse parses the value of a traceparent header. It returns false if the header must be ignored.
func Parse(s string) (id ID, ok bool) {
	if len(s) < traceparentLength || s[2] != '-' || s[parentOffset-1] != '-' || s[flagsOffset-1] != '-' {
		return ID{}, false
	}
	var version, flags [1]byte
	if !decodeHex(version[:], s[:2]) || !decodeHex(id.Trace[:], s[traceOffset:parentOffset-1]) ||
		!decodeHex(id.Parent[:], s[parentOffset:flagsOffset-1]) ||
		!decodeHex(flags[:], s[flagsOffset:traceparentLength]) {
		return ID{}, false
	}
	switch {
	case version[0] == 0xff, id.Trace == [16]byte{}, id.Parent == [8]byte{}:
		return ID{}, false
	case len(s) > traceparentLength && (version[0] == 0 || s[traceparentLength] != '-'):
		return ID{}, false
	}
	id.Flags = flags[0]
	return id, true
}

// decodeHex fills the given slice from hexadecimal digits, and reports whether they were valid and in lower case.
func decodeHex(to []byte, s string) bool {
	_, err := hex.Decode(to, []byte(s))
	return err == nil && !strings.ContainsAny(s, "ABCDEF")
}

// String returns the trace ID as 32 hex digits, or "" if there is no trace.
func (id ID) String() string {
	if id.Trace == [16]byte{} {
		return ""
	}
	return hex.EncodeToString(id.Trace[:])
}

// Request identifies a request in log lines.
type Request struct {
	ID    string // the request ID sent in the response; "" for a call from another node
	Trace ID
}

// requestContext is a context that carries a Request.
type requestContext struct {
	context.Context
	Request Request
}

type contextKey struct{}

// Value implements context.Context.
func (c *requestContext) Value(k any) any {
	if k == (contextKey{}) {
		return &c.Request
	}
	return c.Context.Value(k)
}

// With returns a copy of ctx that carries r.
func With(ctx context.Context, r Request) context.Context { return &requestContext{ctx, r} }

// From returns the Request that ctx carries, or the zero value if there is none.
func From(ctx context.Context) Request {
	if r, ok := ctx.Value(contextKey{}).(*Request); ok {
		return *r
	}
	return Request{}
}
