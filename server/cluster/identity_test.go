package cluster

import (
	"slices"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

func TestResolveTakesTurnsWithAHint(t *testing.T) {
	i := NewIdentity(IdentityConfig{FSM: fsm.New(fsm.Options{}), Peers: []Peer{{Name: "a", Addr: "configured:1"}}})
	want := func(addrs ...string) {
		t.Helper()
		first, _ := i.Resolve("a")
		second, _ := i.Resolve("a")
		if got := sortedUnique([]string{first, second}); !slices.Equal(got, addrs) {
			t.Errorf("the addresses are %q, want %q", got, addrs)
		}
	}
	want("configured:1")
	i.Hint(func(name string) (string, bool) { return "moved:1", name == "a" })
	want("configured:1", "moved:1")
	_, err := i.Resolve("b")
	wantKind(t, err, rpc.KindNotFound)
	i.Hint(func(string) (string, bool) { return "", true })
	want("configured:1")
}
