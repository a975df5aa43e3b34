package sigv4

import (
	"encoding/hex"
	"net/http"
	"slices"
	"strings"
)

const headerInvocation = "Amz-Sdk-Invocation-Id"

// RetryID returns an id that distinguishes a signed request from the signer's other requests. If the SDK's invocation
// id is signed, RetryID uses it, because retries share that id although each retry has a new signature. Otherwise
// RetryID uses the signature. Any copy of a request that verifies has the same RetryID, however its unsigned parts were
// changed.
//
// The result is "" if the request has no SigV4 Authorization header. RetryID does not verify the signature.
func RetryID(h http.Header) string {
	values := h["Authorization"]
	if len(values) != 1 || len(values[0]) > maxAuthorization {
		return ""
	}
	a, err := parseAuthorization(values[0], h)
	if err != nil {
		return ""
	}
	// An id of any other form, such as one with spaces, could be spelled differently in a copy and still verify.
	id := h[headerInvocation]
	if len(id) == 1 && isInvocation(id[0]) && slices.Contains(strings.Split(a.signedHeaders, ";"), strings.ToLower(headerInvocation)) {
		return "sigv4:id:" + id[0]
	}
	return "sigv4:" + hex.EncodeToString(a.signature[:])
}

// InvocationID is like RetryID, but also uses an invocation id that is not signed. botocore, which underlies boto3 and
// the AWS CLI, adds the id after signing. The id is then the only thing that its retries share, and the only thing that
// distinguishes two equal changes signed in the same second. The drawback is that a copy of a request with a different
// id counts as a new request, but AWS does not prevent that either.
func InvocationID(h http.Header) string {
	of := RetryID(h)
	if id := h[headerInvocation]; of != "" && len(id) == 1 && isInvocation(id[0]) {
		return "sigv4:id:" + id[0]
	}
	return of
}

// isInvocation reports whether s resembles the UUIDs that SDKs send as invocation ids.
func isInvocation(s string) bool {
	return s != "" && len(s) <= maxHeaderName && !slices.ContainsFunc([]byte(s), func(c byte) bool { return !isAlphanumeric(c) && c != '-' })
}

// Region returns the region in the scope of a request's signature, or "" if the scope cannot be parsed. It verifies
// nothing. Parse checks whether the region is allowed.
func Region(h http.Header) string { return credentialPart(h, 2) }

// Service is like Region, but returns the service in the signature's scope.
func Service(h http.Header) string { return credentialPart(h, 3) }

// credentialPart returns element n of the slash-separated credential, or "" if the credential cannot be parsed.
func credentialPart(h http.Header, n int) string {
	values := h["Authorization"]
	if len(values) != 1 || len(values[0]) > maxAuthorization || !strings.HasPrefix(values[0], algorithm) {
		return ""
	}
	a, err := parseAuthorization(values[0], h)
	if err != nil {
		return ""
	}
	if parts := strings.Split(a.credential, "/"); len(parts) == 5 {
		return parts[n]
	}
	return ""
}
