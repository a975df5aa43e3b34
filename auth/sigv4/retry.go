package sigv4

import (
	"net/http"
	"strings"
)

const headerInvocation = "Amz-Sdk-Invocation-Id"

// InvocationID returns the id by which a server can recognize a retry of a signed request. An SDK signs each retry
// anew, but keeps the header Amz-Sdk-Invocation-Id. The result is "" without that header or without a SigV4 scope. The
// signature is no substitute, because two equal requests within one second have the same one.
//
// The header need not be signed, because boto3, the AWS CLI and load balancers add it after signing. If it is signed,
// every replay that verifies has the same id. InvocationID itself verifies nothing.
func InvocationID(h http.Header) string {
	var values []string
	for _, value := range h[headerInvocation] {
		// A signature does not cover the number of spaces, so the id must not depend on it.
		values = append(values, strings.Join(strings.Fields(value), " "))
	}
	id := strings.Join(values, ",")
	if id == "" || Service(h) == "" {
		return ""
	}
	return "sigv4:id:" + id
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
