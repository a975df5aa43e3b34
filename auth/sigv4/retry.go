package sigv4

import (
	"encoding/hex"
	"net/http"
	"slices"
	"strings"
)

const headerInvocation = "Amz-Sdk-Invocation-Id"

// RetryID returns an id by which a server can recognize a retry or a replay of a signed request. An SDK signs each
// retry anew, but keeps the header Amz-Sdk-Invocation-Id. The id is therefore based on that header if it is signed, and
// on the signature otherwise. Changing the unsigned parts of a valid request does not change its RetryID.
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
	// Use the invocation id only if it looks like a UUID. Spaces, for example, are normalized before signing, so a
	// replay could change them and get a new RetryID with the same signature.
	id := h[headerInvocation]
	if len(id) == 1 && isInvocationID(id[0]) &&
		slices.Contains(strings.Split(a.signedHeaders, ";"), strings.ToLower(headerInvocation)) {
		return "sigv4:id:" + id[0]
	}
	return "sigv4:" + hex.EncodeToString(a.signature[:])
}

// InvocationID is like RetryID, but also uses an invocation id that is not signed. This is for boto3 and the AWS CLI,
// whose library botocore adds the id after signing. For those clients, only the id links a retry to its first attempt,
// and only the id tells apart two identical requests signed in the same second. The drawback is that a replay with a
// changed id counts as a new request. AWS does not prevent such replays either.
func InvocationID(h http.Header) string {
	of := RetryID(h)
	if id := h[headerInvocation]; of != "" && len(id) == 1 && isInvocationID(id[0]) {
		return "sigv4:id:" + id[0]
	}
	return of
}

// isInvocationID reports whether s resembles the UUIDs that SDKs send as invocation ids.
func isInvocationID(s string) bool {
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
