package transport

import (
	"errors"
	"fmt"
)

// The RemoteError codes that this package produces. A handler can send other codes by returning an error with an
// RPCCode method. "Rejected" means that the handler did not run.
const (
	CodeUnknownMethod = "unknown_method"   // no handler (rejected)
	CodeStarting      = "starting"         // no handler yet, because the node is starting (rejected)
	CodeBusy          = "busy"             // too many calls in flight (rejected)
	CodeTooLarge      = "too_large"        // request over the peer's limit (rejected)
	CodeAnswerLarge   = "answer_too_large" // The handler ran, but its response exceeded a limit.
	CodeDeadline      = "deadline"         // The handler hit the caller's deadline.
	CodeCanceled      = "canceled"         // The handler was cancelled.
	CodeFailed        = "failed"           // The handler returned an error without a code.
)

// The errors that a CallError or a dial error can wrap. Test for them with errors.Is.
var (
	ErrClosed       = errors.New("transport: closed")
	ErrUnreachable  = errors.New("transport: peer unreachable")
	ErrDisconnected = errors.New("transport: connection lost before the response")
	ErrTooLarge     = errors.New("transport: the payload exceeds the frame limit")
	ErrRaftCut      = errors.New("transport: raft traffic is blocked on this node")
)

// RemoteError is an error response from a peer.
type RemoteError struct {
	Code     string
	Message  string
	Rejected bool // The peer's transport rejected the request without running the handler.
}

func (e *RemoteError) Error() string { return e.Message }

// RPCCode returns the code, so that a handler can pass on a peer's error unchanged.
func (e *RemoteError) RPCCode() string { return e.Code }

// CallError is the error of a call that got no response. If Sent is false, the peer has not run the request and never
// will. Otherwise the outcome is unknown.
type CallError struct {
	Sent bool
	Err  error
}

func (e *CallError) Error() string {
	if e.Sent {
		return fmt.Sprintf("outcome unknown: %v", e.Err)
	}
	return e.Err.Error()
}

func (e *CallError) Unwrap() error { return e.Err }

// NeverRan reports whether an error from Call proves that the peer did not run the handler.
func NeverRan(err error) bool {
	var call *CallError
	if errors.As(err, &call) {
		return !call.Sent
	}
	var remote *RemoteError
	if errors.As(err, &remote) {
		return remote.Rejected
	}
	return false
}

// RefusedError is returned when one side refuses the other's hello.
type RefusedError struct {
	Remote  bool   // true if the peer refused this node; false if this node's Check refused the peer
	Code    string // result of RPCCode on the error from Check, if it has that method
	Message string

	KeyHash [32]byte // Peer.KeyHash of the refusing node, if Remote is true and this node dialed
}

func (e *RefusedError) Error() string {
	if e.Remote {
		return "refused by the peer: " + e.Message
	}
	return "peer refused: " + e.Message
}

// RPCCode returns the code of the error from Check.
func (e *RefusedError) RPCCode() string { return e.Code }
