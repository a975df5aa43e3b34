package keystore

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net/http"

	"github.com/lockstep-kms/lockstep/internal/egress"
	"github.com/lockstep-kms/lockstep/kms"
)

// Fault is the reason why a call failed. It is also a label of metrics.
type Fault string

// These are the faults.
const (
	Unreachable       Fault = "unreachable"
	TimedOut          Fault = "timed_out"
	BadTLS            Fault = "tls"
	Misconfigured     Fault = "misconfigured"
	BadCredential     Fault = "credential"
	Denied            Fault = "denied"
	InvalidResponse   Fault = "invalid_response"
	Throttled         Fault = "throttled" // by the proxy
	Busy              Fault = "busy"      // The call was not made, because too many are in progress.
	Suspended         Fault = "suspended" // The call was not made, because the proxy hangs.
	KeyNotFound       Fault = "key_not_found"
	KeyUnusable       Fault = "key_unusable"
	InvalidCiphertext Fault = "invalid_ciphertext"
)

// Error is the failure of a call.
type Error struct {
	Fault Fault
	text  string // completes a sentence whose subject is the proxy
	cause error  // for the log only; may be nil
}

func failed(f Fault, text string) *Error { return &Error{Fault: f, text: text} }

func invalid(why string) *Error {
	return failed(InvalidResponse, "sent a response that cannot be used: "+why+". Contact its administrator")
}

// Error implements error.
func (e *Error) Error() string {
	if e.cause != nil {
		return "the proxy " + e.text + ": " + kms.Printable(e.cause.Error())
	}
	return "the proxy " + e.text
}

// Unwrap returns kms.ErrKeyStore.
func (e *Error) Unwrap() error { return kms.ErrKeyStore }

func (e *Error) fault() Fault {
	if e == nil {
		return ""
	}
	return e.Fault
}

// FaultOf returns the fault of err, or "" if err does not come from a call.
func FaultOf(err error) Fault {
	e, _ := errors.AsType[*Error](err)
	return e.fault()
}

// Explain turns the failure of a call into an error for the caller. It has the given code, unless this node was
// too busy to call. Other errors are returned unchanged.
func Explain(err error, code kms.Code) error {
	e, ok := errors.AsType[*Error](err)
	if !ok {
		return err
	}
	explained := kms.Errorf(code, "The external key store proxy %s.", e.text).WithCause(e).Because(kms.ReasonKeyStore)
	if e.Fault == Busy {
		explained.Code, explained.Reason, explained.RetryAfter = kms.CodeThrottled, kms.ReasonBusy, Timeout
	}
	return explained
}

func networkError(ctx context.Context, err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	if ctx.Err() != nil {
		return failed(TimedOut, fmt.Sprintf("did not respond within %s. Try again", Timeout))
	}
	if errors.Is(err, egress.ErrProxy) {
		return &Error{Unreachable, "cannot be reached through the node's HTTPS_PROXY. An operator must check that " +
			"variable, and allow the host at that proxy or add it to NO_PROXY", err}
	}
	if isAlert(err) { // In TLS 1.3 a client learns only after the handshake that its certificate was refused.
		return &Error{BadTLS, describeTLS(err), err}
	}
	return &Error{Unreachable,
		"cannot be reached, or closed the connection. Check that it is running at the key store's endpoint", err}
}

// namesByStatus stands in for an errorName that the specification does not have.
var namesByStatus = map[int]string{
	http.StatusUnauthorized:    "AuthenticationFailedException",
	http.StatusForbidden:       "AccessDeniedException",
	http.StatusNotFound:        "InvalidUriPathException",
	http.StatusTooManyRequests: "ThrottlingException",
}

// responseError interprets a response by its errorName, as the specification says. Proxies differ in their statuses:
// Cosmian's sends a wrong ciphertext with 401.
func responseError(operation string, status int, body []byte) *Error {
	var a struct {
		Name string `json:"errorName"`
	}
	if json.Unmarshal(body, &a) != nil || a.Name == "" {
		return failed(InvalidResponse, fmt.Sprintf("or a server in front of it responded with status %d and no "+
			"errorName. Check the key store's endpoint, path and credential, and whether a client certificate is "+
			"needed", status))
	}
	if e := namedError(operation, a.Name); e != nil {
		return e
	}
	if e := namedError(operation, namesByStatus[status]); e != nil {
		return e
	}
	if status >= http.StatusBadGateway {
		return failed(Unreachable, fmt.Sprintf("or its key manager failed with status %d. Try again", status))
	}
	return invalid(fmt.Sprintf("it has the unexpected status %d", status))
}

// namedError returns nil for a name that is not in the specification's table of errors.
func namedError(operation, name string) *Error {
	only := func(fits bool, f Fault, text string) *Error {
		if !fits {
			return invalid("it reports " + name + ", which is not a valid error for " + operation)
		}
		return failed(f, text)
	}
	aboutKey := operation != opHealth
	switch name {
	case "AuthenticationFailedException":
		return failed(BadCredential, "rejected the key store's credential. Update the credential, and check the clocks")
	case "AccessDeniedException":
		return failed(Denied, "denied access. Check its authorization rules")
	case "ThrottlingException":
		return failed(Throttled, "is receiving too many requests. Try again later")
	case "InvalidUriPathException":
		return failed(Misconfigured, "does not recognize the URI path. Check the key store's path")
	case "DependencyTimeoutException":
		return failed(TimedOut, "got no response from its key manager in time. Try again")
	case "KeyNotFoundException":
		return only(aboutKey, KeyNotFound, "cannot find the external key")
	case "InvalidStateException":
		return only(aboutKey, KeyUnusable, "reports that the external key is disabled. Enable it in its key manager")
	case "InvalidKeyUsageException":
		return only(aboutKey, KeyUnusable, "reports that the external key's usage does not allow the operation")
	case "InvalidCiphertextException":
		return only(operation == opDecrypt, InvalidCiphertext, "rejected the ciphertext: it was modified, or "+
			"encrypted with a different encryption context or external key")
	case "ValidationException", "UnsupportedOperationException", "InternalException":
		return failed(InvalidResponse, "failed with "+name+". Ask its administrator to look at its log")
	}
	return nil
}
