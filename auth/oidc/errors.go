package oidc

import "fmt"

// Failure says why a token was refused.
type Failure uint8

// The reasons for refusing a token. Only Unreachable is worth a retry with the same token. It corresponds to
// IDPCommunicationError in AWS STS.
// https://docs.aws.amazon.com/STS/latest/APIReference/API_AssumeRoleWithWebIdentity.html
const (
	Malformed     Failure = iota + 1 // not a compact JWT, or a claim is missing or has the wrong type
	Algorithm                        // unsupported algorithm, or wrong algorithm for the named key
	UnknownIssuer                    // issuer differs from the provider's
	Audience                         // no accepted audience
	Expired                          // past its exp
	NotYet                           // before its nbf or iat
	Signature                        // signature matches no key of the provider
	UnknownKey                       // the provider has no such key
	Unreachable                      // provider is unreachable or its response is unusable
)

// String returns the failure's name, for logs and metrics.
func (f Failure) String() string {
	names := [...]string{
		Malformed: "malformed", Algorithm: "algorithm", UnknownIssuer: "unknown_issuer",
		Audience: "audience", Expired: "expired", NotYet: "not_yet", Signature: "signature",
		UnknownKey: "unknown_key", Unreachable: "unreachable",
	}
	if f == 0 || int(f) >= len(names) {
		return "unknown"
	}
	return names[f]
}

// Error is the error type of Peek and Verify. Message is safe to show to the caller: it includes at most the token's
// issuer, audience or key id, quoted and truncated. The wrapped cause may contain addresses in the operator's network,
// so it is only for logs and the Error method leaves it out.
type Error struct {
	Failure Failure
	Message string // a whole sentence

	cause error
}

func (e *Error) Error() string { return e.Message }

// Unwrap returns the underlying cause, or nil.
func (e *Error) Unwrap() error { return e.cause }

func fail(f Failure, cause error, format string, args ...any) *Error {
	return &Error{Failure: f, Message: fmt.Sprintf(format, args...), cause: cause}
}

// quoteClaim makes a string from a token safe for messages by quoting it, escaping it to ASCII and truncating it.
func quoteClaim(s string) string {
	return fmt.Sprintf("%+.128q", s)
}
