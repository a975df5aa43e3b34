package sigv4

import (
	"net/http"
	"testing"
)

// TestInvocationID signs as botocore does, which adds the invocation id after signing.
func TestInvocationID(t *testing.T) {
	const id = "6fa5b3a4-5f0e-4b8e-8a34-0a4d3f0d1c2b"
	q := signed(t, "POST", "https://kms.example/", testBody, kmsHeader())
	for _, none := range [][]string{nil, {""}, {" "}} {
		q.Header[headerInvocation] = none
		if got := InvocationID(q.Header); got != "" {
			t.Errorf("of %q: %q, want none", none, got)
		}
	}
	q.Header.Set(headerInvocation, id)
	if got := InvocationID(q.Header); got != "sigv4:id:"+id { // Nodes of earlier releases derive the same.
		t.Errorf("of an invocation: %q", got)
	}
	if got := InvocationID(http.Header{headerInvocation: {id}, "Authorization": {"Basic eA=="}}); got != "" {
		t.Errorf("of a request that is not signed: %q", got)
	}
}

// A signed id stays the same under the changes that its signature does not notice.
func TestSignedInvocationID(t *testing.T) {
	h := kmsHeader()
	h.Set(headerInvocation, "order 17,b")
	q := signed(t, "POST", "https://kms.example/", testBody, h)
	for _, same := range [][]string{{"order 17,b"}, {" order   17,b "}, {"order 17 ", " b"}} {
		q.Header[headerInvocation] = same
		err := check(q, kmsRules(), testSecret, nil)
		if got := InvocationID(q.Header); err != nil || got != "sigv4:id:order 17,b" {
			t.Errorf("of %q: %q, %v", same, got, err)
		}
	}
}
