package client

import (
	"cmp"
	"errors"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync/atomic"

	"github.com/lockstep-kms/lockstep/kms"
)

// This file tells a write that was never sent from one that may have been applied. The errors that it returns keep the
// type of the original and wrap it, because programs match on both.

const (
	reasonNotANode     = "not_a_node"    // the response came from a proxy or another server
	reasonResponseLost = "response_lost" // there was no complete response
)

var errResponseLost = &kms.Error{Code: kms.CodeOutcomeUnknown, Message: "The change may have been applied.",
	Reason: reasonResponseLost}

// unsentError is the failure of a request that did not leave this process.
type unsentError struct{ error }

func (e unsentError) Unwrap() error { return e.error }
func (e unsentError) Timeout() bool { return isTimeout(e.error) }

// lostError is the failure of a write that was sent and got no complete response.
type lostError struct{ error }

func (e lostError) Unwrap() []error { return []error{errResponseLost, e.error} }
func (e lostError) Timeout() bool   { return isTimeout(e.error) }
func (e lostError) Error() string {
	return e.error.Error() + "; the change may have been applied (outcome_unknown)"
}

// wrapCause wraps err, or its cause if err is a *url.Error.
func wrapCause(err error, wrap func(error) error) error {
	if e, ok := err.(*url.Error); ok {
		return &url.Error{Op: e.Op, URL: e.URL, Err: wrap(e.Err)}
	}
	return wrap(err)
}

func markUnsent(err error) error {
	return wrapCause(err, func(cause error) error { return unsentError{cause} })
}

// markUnknown gives the error of a write the code outcome_unknown.
func markUnknown(err error) error {
	e, answered := err.(*Error)
	if !answered {
		return wrapCause(err, func(cause error) error { return lostError{cause} })
	}
	marked := *e
	marked.Err = e.Err.WithCause(e.Err)
	marked.Err.Code = kms.CodeOutcomeUnknown
	if e.Err.Reason == reasonNotANode {
		marked.Err.Message += " The change may have been applied."
	} else {
		marked.Err.Message = "An earlier attempt may have applied the change. The retry was refused: " + e.Err.Message
	}
	return &marked
}

// do sends q to n. Unless q is a read, it marks the error of a request that was not sent.
func (c *Client) do(q *http.Request, n *node, isRead bool) (*http.Response, error) {
	if isRead {
		r, err := c.cfg.HTTP.Do(q)
		return r, n.nameProxy(err)
	}

	// The absence of a connection proves nothing with a custom transport, unless it has shown that it reports them.
	var traced, connected atomic.Bool
	_, isStandard := cmp.Or(c.cfg.HTTP.Transport, http.DefaultTransport).(*http.Transport)
	_, isOwn := c.cfg.HTTP.Transport.(*transport)
	traced.Store(isStandard || isOwn || q.Context().Err() != nil)
	trace := &httptrace.ClientTrace{GetConn: func(string) { traced.Store(true) },
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }}

	r, err := c.cfg.HTTP.Do(q.WithContext(httptrace.WithClientTrace(q.Context(), trace)))
	if err = n.nameProxy(err); err != nil && traced.Load() && !connected.Load() {
		err = markUnsent(err)
	}
	return r, err
}

// neverSent reports whether err means that no node has got the request, as after a failure to connect.
func neverSent(err error) bool {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		// In TLS 1.3, a client learns that its certificate was rejected only after its own part of the handshake.
		rejected := op.Op == "remote error" && strings.Contains(op.Err.Error(), "certificate")
		if rejected || op.Op == "dial" {
			return true
		}
	}
	return errors.As(err, new(unsentError)) || errors.As(err, new(*leftBehindError))
}

// responseLost reports whether a node may have received the request, although its response did not arrive.
func responseLost(err error) bool {
	if e, answered := errors.AsType[*Error](err); answered {
		return e.Err.Reason == reasonNotANode &&
			(e.Status == http.StatusBadGateway || e.Status == http.StatusGatewayTimeout)
	}
	return err != nil && !neverSent(err)
}

// mayHaveApplied reports whether a write that failed with err may still have taken effect.
func mayHaveApplied(err error) bool {
	return responseLost(err) || kms.CodeOf(err) == kms.CodeOutcomeUnknown
}

// leavesDoubt is like mayHaveApplied, but includes the 503 responses that can follow a change.
func leavesDoubt(err error) bool {
	e, answered := errors.AsType[*Error](err)
	return mayHaveApplied(err) || (answered && (e.Err.Reason == reasonNotANode || e.Err.Code == kms.CodeAuditBlocked))
}

// hidesOutcome reports whether a node can refuse a retry with err although an earlier attempt has been applied, or will
// be. That attempt may itself have removed the caller's credentials or permission, have gone to a newer node, or wait
// at a frozen node until a passing cause of the refusal is gone. Its result may also have been deleted since.
func hidesOutcome(err error) bool {
	e, answered := errors.AsType[*Error](err)
	if !answered {
		return false
	}
	switch e.Err.Code {
	case kms.CodeUnauthenticated, kms.CodeAccessDenied, kms.CodeIndexNotReached, kms.CodeInternal,
		kms.CodeConflict, kms.CodeKeyStoreFailed, kms.CodeThrottled, kms.CodeNotFound:
		return true
	}
	return e.Err.Reason == reasonNotANode || mayBeOlderNode(e)
}
