// Package door holds the code that all HTTP doors of a node share: the checks before routing, the bounds on what a
// request may cost, strict JSON decoding, the error body, request ids and the server's timeouts.
//
// It guarantees bounded memory whatever a client sends, a JSON response for every request that it rejects, and no
// redirects. A door gets a request's body and calls the gate only through an Admission, which bounds the request's
// memory, time and audit records. The package knows nothing about identities.
//
// Requests that net/http cannot parse never reach this package. Examples are broken percent-encoding in the request
// line, control characters in a header, two different lengths and a missing Host. net/http responds in plain text
// without a request id and closes the connection. The status is 400, or 431 for an oversized header, or 505 for an
// unsupported HTTP version. A connection over the limits is closed without a response.
//
// The memory that unauthenticated clients can occupy is bounded. Each open connection can hold its headers and up to 64
// KiB of body until the timeouts expire. Only a few connections at a time can hold a larger body.
//
// The most important invariant is that any input accepted by the strict decoder is unambiguous. Duplicate names,
// invalid UTF-8, unknown fields (except in DecodeExtensible) and trailing data are rejected, never interpreted.
package door
