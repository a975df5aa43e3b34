package aws

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
)

// TestProxiesThatChangeTheHost checks that the error hints at a proxy only if the signature is wrong and the host is
// not one of the node's names.
func TestProxiesThatChangeTheHost(t *testing.T) {
	e := New(Config{Named: func(host string) bool { return host == "kms1:8200" }})
	refusal := func(signature bool) error {
		return kms.Errorf(kms.CodeUnauthenticated, "No.").
			WithCause(&auth.Failure{Kind: auth.FailureMismatch, Signature: signature})
	}
	for _, tt := range []struct {
		err  error
		host string
		hint bool
	}{
		{refusal(true), "lockstep", true},
		{refusal(true), "kms1:8200", false},
		{refusal(false), "lockstep", false},
		{kms.Errorf(kms.CodeAccessDenied, "No."), "lockstep", false},
	} {
		err := e.addHostHint(tt.err, tt.host)
		f, _ := Failure(err)
		if hinted := f != nil && strings.Contains(f.Message, `for host "lockstep"`); hinted != tt.hint ||
			kms.CodeOf(err) != kms.CodeOf(tt.err) {
			t.Errorf("%v for %s: hinted %v", tt.err, tt.host, hinted)
		}
	}
}
