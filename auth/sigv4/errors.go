package sigv4

import "strings"

// Failure says what is wrong with a signature.
type Failure uint8

// The kinds of failure. The corresponding AWS error code is in parentheses.
const (
	_            Failure = iota
	MissingToken         // no SigV4 signature at all (MissingAuthenticationToken)
	Presigned            // the signature is in the query, which is not accepted
	Incomplete           // the signature, or what it covers, is malformed (IncompleteSignature)
	TooOld               // the time is more than Skew in the past (InvalidSignature)
	TooNew               // the time is more than Skew in the future (InvalidSignature)
	Scope                // the scope has the wrong region, service, date or terminator (InvalidSignature)
	Unsigned             // a header that must be signed is not (InvalidSignature)
	Mismatch             // the signature does not match the request (InvalidSignature)
)

// String names the failure for logs and metrics.
func (f Failure) String() string {
	names := [...]string{"none", "missing_token", "presigned", "incomplete", "too_old", "too_new", "scope", "unsigned", "mismatch"}
	if int(f) < len(names) {
		return names[f]
	}
	return "unknown"
}

// Error is the error type of Parse and Verify. Message uses AWS's wording where AWS has an equivalent error. It may
// quote parts of the request, but never a secret or a calculated signature.
type Error struct {
	Failure Failure
	Message string
}

// Error implements error.
func (e *Error) Error() string { return e.Message }

// RegionError wraps the Scope error of a signature for a region that is not served.
type RegionError struct {
	Region string
	error
}

// Unwrap returns the *Error.
func (e RegionError) Unwrap() error { return e.error }

func errIncomplete(message string) *Error { return &Error{Incomplete, message} }

func errDuplicateHeader(name string) *Error {
	return errIncomplete("The request has more than one '" + sanitize(name) + "' header.")
}

func errUnsignedHeader(name string) *Error {
	if name == "host" {
		return &Error{Unsigned, "'Host' or ':authority' must be a 'SignedHeader' in the AWS Authorization."}
	}
	return &Error{Unsigned, "'" + sanitize(name) + "' must be a 'SignedHeader' in the AWS Authorization."}
}

// mismatchMessage is the message of a Mismatch error.
const mismatchMessage = "The request signature we calculated does not match the signature you provided. " +
	"Check your AWS Secret Access Key and signing method. Consult the service documentation for details."

func errMismatch() *Error { return &Error{Mismatch, mismatchMessage} }

// sanitize makes text from a request safe to quote in a message, by truncating it and replacing everything but
// printable ASCII.
func sanitize(s string) string {
	const most = 128
	end := ""
	if len(s) > most {
		s, end = s[:most], "..."
	}
	return strings.Map(func(c rune) rune {
		if c < ' ' || c > '~' {
			return '?'
		}
		return c
	}, s) + end
}
