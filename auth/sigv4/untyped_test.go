package sigv4

import "testing"

// TestUntyped checks that a server that ignores Content-Type accepts a signature that omits the header, and that other
// servers reject it. If the signature does cover the header, every byte of it still counts.
func TestUntyped(t *testing.T) {
	untyped := kmsRules()
	untyped.Untyped = true
	verify := func(r *Request, rules *Rules) error {
		s, err := Parse(r, rules)
		if err == nil {
			err = s.Verify(r, []byte(testSecret), nil)
		}
		return err
	}
	bare := kmsHeader()
	bare.Del("Content-Type")
	r := signed(t, "POST", "https://kms.example/", testBody, bare)
	r.Header.Set("Content-Type", "application/json")
	if err := verify(r, untyped); err != nil {
		t.Errorf("not covered: %v", err)
	}
	if e, ok := verify(r, kmsRules()).(*Error); !ok || e.Failure != Unsigned {
		t.Errorf("not covered, where it is read: %v", e)
	}
	r = kmsRequest(t)
	if err := verify(r, untyped); err != nil {
		t.Errorf("covered: %v", err)
	}
	r.Header.Set("Content-Type", "application/json")
	if e, ok := verify(r, untyped).(*Error); !ok || e.Failure != Mismatch {
		t.Errorf("covered and changed: %v", e)
	}
	r = signed(t, "POST", "https://kms.example/", testBody, bare)
	r.Header.Set("X-Amz-Meta", "x")
	if e, ok := verify(r, untyped).(*Error); !ok || e.Failure != Unsigned {
		t.Errorf("another header: %v", e)
	}
}
