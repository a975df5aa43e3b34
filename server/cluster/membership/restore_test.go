package membership

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

func TestRestoreNotes(t *testing.T) {
	v := fsm.New(fsm.Options{}).View()
	for want, n := range map[string]Node{
		"":                           {Former: []Former{{Settled: 1}}},
		"x was not merged":           {Removed: true, Former: []Former{{}}},
		"removed node x":             {Removed: true, Former: []Former{{}}},
		"site b was the voting site": {Site: "b", Vote: VoteGiven},
	} {
		n.Schema = 1
		n.Name = "x"
		if got := RestoreNote(v, "x", rpc.Encode(n)); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("want %q, got %q", want, got)
		}
	}
	got := RestoreNote(v, boundID("b"), rpc.Encode(Bound{Value: 5000}))
	if !strings.Contains(got, "b is restored to 5s") {
		t.Errorf("a bound: %q", got)
	}
}
