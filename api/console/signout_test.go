package console

import (
	"maps"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestSigningOutRevokesTheCookie(t *testing.T) {
	s := newSite(t).signIn()
	s.SetFaults(servicetest.Faults{Propose: func(*fsm.Txn) error { return kms.Errorf(kms.CodeNoQuorum, "No leader.") }})
	s.send(signInPath, "do=out")
	if w := s.send(signInPath, ""); !has(w, "a copy of its cookie may work") || s.cookies[sessionCookie.name] != "" {
		t.Errorf("got %s, want a warning and no cookie", w.Body)
	}

	s.SetFaults(servicetest.Faults{})
	copied := maps.Clone(s.signIn().cookies)
	s.send(signInPath, "do=out")
	if w := s.send(signInPath, ""); !has(w, "You are signed out.") {
		t.Errorf("got %s, want a confirmation", w.Body)
	}

	s.cookies = copied
	if w := s.send("/ui/keys", ""); !has(w, "Your session has ended") {
		t.Errorf("got %s, want the copy to be refused", w.Body)
	}
}
