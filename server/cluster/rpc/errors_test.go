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

// A removal is an ordinary refusal for every caller except the node that asked to be removed.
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

// A refusal that is aimed at the node itself must not be passed on as the response to a user's request.
func TestOfAsker(t *testing.T) {
	for err, want := range map[error]Kind{
		&transport.CallError{Err: &transport.RefusedError{Remote: true, Code: "refused"}}: KindNoMember,
		// This node refuses the other node.
		&transport.CallError{Err: &transport.RefusedError{Code: "refused"}}: "",
		&transport.RemoteError{Code: codeRemoved}:                           KindNoMember,
		&transport.RemoteError{Code: string(KindNoMember)}:                  KindNoMember,
		&transport.RemoteError{Code: string(KindRefused)}:                   KindRefused,
		nil: "",
	} {
		if got := KindOf(AsNoMember(err)); got != want {
			t.Errorf("%v: %q, want %q", err, got, want)
		}
		// A node that removes itself must see that it was removed.
		if err != nil && WasRemoved(err) != WasRemoved(AsNoMember(err)) {
			t.Errorf("%v: whether the asker was removed is lost", err)
		}
	}

	// Whether a node acts on its removal depends on which peer reported it.
	var from *transport.RefusedError
	if err := AsNoMember(&transport.CallError{Err: &transport.RefusedError{Remote: true,
		Code: codeRemoved}}); !errors.As(err, &from) || !WasRemoved(err) {
		t.Errorf("who refused is lost: %v", err)
	}
}
