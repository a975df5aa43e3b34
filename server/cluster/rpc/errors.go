package rpc

import (
	"errors"
	"fmt"

	"github.com/lockstep-kms/lockstep/transport"
)

// Kind classifies an Error for the caller. Its string value is also the error code between nodes.
type Kind string

// The error kinds. Every kind except KindOutcomeUnknown means that nothing was or will be applied.
const (
	KindNoQuorum Kind = "no_quorum" // No leader with a quorum was found in time.
	// The transaction may or may not have been applied. Proposing it again is safe.
	KindOutcomeUnknown Kind = "outcome_unknown"
	KindCannotConfirm  Kind = "cannot_confirm" // The leader did not confirm in time that this node is current.
	KindNoLease        Kind = "no_lease"       // The freshness lease has expired or was never acquired.
	KindQuarantined    Kind = "quarantined"    // This node's state differs from the majority's.
	KindSplit          Kind = "digest_split"   // The nodes' states differ and none has a majority, so writes stop.
	KindDisk           Kind = "disk"           // This node's log cannot be written.
	KindThrottled      Kind = "throttled"      // There are too many proposals or waiters.
	KindTooLarge       Kind = "too_large"      // The transaction does not fit in a log entry.
	KindInvalid        Kind = "invalid"        // The transaction, name or message is invalid.
	KindRefused        Kind = "refused"        // A membership rule forbids the request; the message names the rule.
	KindNoMember       Kind = "no_member"      // This node is not a member, but another node can serve the request.
	KindNotFound       Kind = "not_found"      // The member does not exist.
	KindClosed         Kind = "closed"         // This node is stopping.
	KindNotLeader      Kind = "not_leader"     // The caller must ask the leader. This kind is used only between nodes.
)

// Error is the error type of all cluster operations.
type Error struct {
	Kind Kind
	Msg  string // a complete clause for an operator; never holds a secret

	removed bool  // The kind is KindRefused because the calling node was removed.
	cause   error // the original refusal wrapped by AsNoMember, which names the refusing node
}

// Unwrap returns the refusal that was passed to AsNoMember, if any.
func (e *Error) Unwrap() error { return e.cause }

// Error returns the message.
func (e *Error) Error() string { return e.Msg }

// codeRemoved is the error code that carries Error.removed between nodes.
const codeRemoved = "removed"

// RPCCode returns the code that carries the kind to another node.
func (e *Error) RPCCode() string {
	if e.removed {
		return codeRemoved
	}
	return string(e.Kind)
}

// Is reports whether target is an *Error of the same kind.
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.Kind == e.Kind
}

// Errorf returns an Error of the given kind. The formatted message must be a complete clause.
func Errorf(kind Kind, format string, args ...any) *Error {
	return &Error{Kind: kind, Msg: fmt.Sprintf(format, args...)}
}

// Removedf returns the error with which a removed node is refused.
func Removedf(format string, args ...any) *Error {
	e := Errorf(KindRefused, format, args...)
	e.removed = true
	return e
}

// KindOf returns the kind of a local or remote error, or "" if it has none.
func KindOf(err error) Kind {
	if code := codeOf(err); code != codeRemoved {
		return Kind(code)
	}
	return KindRefused
}

// WasRemoved reports whether err means that the calling node was removed from the cluster.
func WasRemoved(err error) bool {
	var e *Error
	return codeOf(err) == codeRemoved || errors.As(err, &e) && codeOf(e.cause) == codeRemoved
}

// AsNoMember turns a rejection of the calling node into a KindNoMember error, which says nothing about the request
// itself. It returns other errors unchanged.
func AsNoMember(err error) error {
	var hello *transport.RefusedError
	if errors.As(err, &hello) && hello.Remote || WasRemoved(err) {
		e := Errorf(KindNoMember, "%v", err)
		e.cause = err
		return e
	}
	return err
}

// Retryable reports whether a request that failed with err may succeed on another node, or later on the same node.
func Retryable(err error) bool {
	switch KindOf(err) {
	case KindInvalid, KindTooLarge, KindRefused, KindNoMember, KindNotFound, KindThrottled, KindSplit, KindOutcomeUnknown:
		return false
	}
	return true
}

func codeOf(err error) string {
	var e *Error
	if errors.As(err, &e) {
		return e.RPCCode()
	}
	var remote *transport.RemoteError
	if errors.As(err, &remote) {
		return remote.Code
	}
	var refused *transport.RefusedError // refused during the handshake
	if errors.As(err, &refused) && refused.Remote {
		return refused.Code
	}
	return ""
}
