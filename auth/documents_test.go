package auth

import (
	"testing"

	"github.com/lockstep-kms/lockstep/auth/policy"
)

// A policy that several of a user's groups share is evaluated only once. Every unreadable policy is counted.
func TestDocumentsOfAPrincipal(t *testing.T) {
	d, err := policy.Parse(policy.IdentityPolicy, `{"Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}`)
	if err != nil {
		t.Fatal(err)
	}
	p := &Principal{Identity: []Policy{{ID: "a", Document: d}, {ID: "group"}, {ID: "a", Document: d}}}
	p.Complete(nil)
	if len(p.identityDocuments) != 2 || p.identityDocuments[0] != d || p.identityDocuments[1] != nil {
		t.Errorf("%v", p.identityDocuments)
	}
}
