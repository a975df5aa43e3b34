package rpc

import (
	"errors"
	"testing"

	"github.com/lockstep-kms/lockstep/transport"
)

func TestKindOf(t *testing.T) {
	for _, tt := range []struct {
		err  error
		want Kind
	}{
		{nil, ""},
		{errors.New("x"), ""},
		{Errorf(KindSplit, "x"), KindSplit},
		{errors.Join(errors.New("x"), Errorf(KindDisk, "y")), KindDisk},
		{&transport.RemoteError{Code: "throttled"}, KindThrottled},
		{&transport.CallError{Err: &transport.RefusedError{Remote: true, Code: "refused"}}, KindRefused},
		{&transport.CallError{Err: &transport.RefusedError{Code: "refused"}}, ""},
	} {
		if got := KindOf(tt.err); got != tt.want {
			t.Errorf("%v: %q, want %q", tt.err, got, tt.want)
		}
	}
}

// Removed is a refusal like others to all but the one who asked to be removed.
func TestWasRemoved(t *testing.T) {
	for err, want := range map[error]bool{
		Removedf("x"): true, Errorf(KindRefused, "x"): false,
		&transport.RemoteError{Code: codeRemoved}:                                           true,
		&transport.RemoteError{Code: string(KindRefused)}:                                   false,
		&transport.CallError{Err: &transport.RefusedError{Remote: true, Code: codeRemoved}}: true,
		&transport.CallError{Err: &transport.RefusedError{Remote: true, Code: "refused"}}:   false,
	} {
		if WasRemoved(err) != want || KindOf(err) != KindRefused {
			t.Errorf("%v: removed %v, kind %q", err, !want, KindOf(err))
		}
	}
}

// What a node is refused for its own sake is no answer to what its users asked of it.
func TestOfAsker(t *testing.T) {
	for err, want := range map[error]Kind{
		&transport.CallError{Err: &transport.RefusedError{Remote: true, Code: "refused"}}: KindNoMember,
		&transport.CallError{Err: &transport.RefusedError{Code: "refused"}}:               "", // this node refuses the other
		&transport.RemoteError{Code: codeRemoved}:                                         KindNoMember,
		&transport.RemoteError{Code: string(KindNoMember)}:                                KindNoMember,
		&transport.RemoteError{Code: string(KindRefused)}:                                 KindRefused,
		nil: "",
	} {
		if got := KindOf(OfAsker(err)); got != want {
			t.Errorf("%v: %q, want %q", err, got, want)
		}
		if err != nil && WasRemoved(err) != WasRemoved(OfAsker(err)) { // who removes itself has to see it
			t.Errorf("%v: whether the asker was removed is lost", err)
		}
	}

	// Whom a node hears of its removal from decides whether it heeds that.
	var from *transport.RefusedError
	if err := OfAsker(&transport.CallError{Err: &transport.RefusedError{Remote: true, Code: codeRemoved}}); !errors.As(err, &from) || !WasRemoved(err) {
		t.Errorf("who refused is lost: %v", err)
	}
}
