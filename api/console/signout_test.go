package console

import (
	"maps"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
)

func TestSigningOutRevokesTheCookie(t *testing.T) {
	s := newSite(t).signIn()
	s.send(signInPath, "do=out") // The cluster's level cannot revoke a session yet.
	if w := s.send(signInPath, ""); !has(w, "a copy of its cookie may work") || s.cookies[sessionCookie.name] != "" {
		t.Errorf("got %s, want a warning and no cookie", w.Body)
	}

	for s.cluster.State().Level() < fsm.NewestLevel {
		s.cluster.TakeLevel()
	}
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
