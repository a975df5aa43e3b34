package keystore

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/go-json-experiment/json"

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
	return failed(InvalidResponse, "sent a response that cannot be used: "+why+". Tell its administrator")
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
	explained := kms.Errorf(code, "The external key store proxy %s.", e.text).WithCause(e)
	if e.Fault == Busy {
		explained.Code, explained.RetryAfter = kms.CodeThrottled, Timeout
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
	return &Error{Unreachable, "cannot be reached, or broke off. Check that it runs at the key store's endpoint", err}
}

// statusError interprets a response by the specification's table of errors.
func statusError(operation string, status int, body []byte) *Error {
	var a struct {
		Name string `json:"errorName"`
	}
	if json.Unmarshal(body, &a) != nil || a.Name == "" {
		return failed(InvalidResponse, fmt.Sprintf("or a server in front of it responded with status %d and no "+
			"errorName. Check that it runs at the key store's endpoint and path", status))
	}
	aboutKey := operation != opHealth && status/100 == 4
	switch {
	case status == http.StatusUnauthorized:
		return failed(BadCredential, "rejected the key store's credential. Update it, and check the clocks")
	case status == http.StatusForbidden:
		return failed(Denied, "denied access. Check its authorization rules")
	case status == http.StatusTooManyRequests:
		return failed(Throttled, "gets more requests than it accepts. Try again later")
	case aboutKey && a.Name == "KeyNotFoundException":
		return failed(KeyNotFound, "cannot find the external key")
	case aboutKey && a.Name == "InvalidStateException":
		return failed(KeyUnusable, "reports that the external key is disabled. Enable it in its key manager")
	case aboutKey && a.Name == "InvalidKeyUsageException":
		return failed(KeyUnusable, "reports that the external key's usage does not allow the operation")
	case aboutKey && a.Name == "InvalidCiphertextException" && operation == opDecrypt:
		return failed(InvalidCiphertext, "rejected the ciphertext: it was changed, or it was made with another "+
			"encryption context or external key")
	case status == http.StatusNotFound:
		return failed(Misconfigured, "does not know the URI path. Check the key store's path")
	case a.Name == "DependencyTimeoutException":
		return failed(TimedOut, "got no response from its key manager in time. Try again")
	case status >= http.StatusBadGateway:
		return failed(Unreachable, fmt.Sprintf("or its key manager failed with status %d. Try again", status))
	}
	return invalid(fmt.Sprintf("it has status %d", status))
}
