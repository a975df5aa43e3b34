package statuscmd

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/api/wire"
)

// votersAndReplica returns healthy voters with the given one-letter names, and the replica r.
func votersAndReplica(voters string) (nodes []status.Node) {
	for _, name := range voters + "r" {
		nodes = append(nodes, status.Node{Health: &client.Health{Name: string(name), CanServeCrypto: true,
			CanWrite: true, Members: len(voters) + 1, Voters: len(voters), Votes: name != 'r',
			UnreachablePeers: new([]wire.UnreachablePeer)}})
	}
	return nodes
}

func TestNoStopMayCostTheMajority(t *testing.T) {
	for _, row := range []struct{ voters, broken, want string }{
		{"abc", "", ""},
		{"abc", "bc", "stopping a would cost the majority, because b cannot open new connections to c at c:1"},
		{"abc", "ca cb", "stopping a or b would"},
		{"abc", "ar br", ""},
		{"abcde", "ab ac ad ae", ""},
		{"abcde", "ab ac ad ae bc bd be", "stopping c or d or e would"},
	} {
		nodes := votersAndReplica(row.voters)
		for _, pair := range strings.Fields(row.broken) {
			peers := nodes[pair[0]-'a'].Health.UnreachablePeers
			*peers = append(*peers, wire.UnreachablePeer{Name: pair[1:], Addr: pair[1:] + ":1", Error: "refused"})
		}

		got := strings.Join(reasonsToWait(nodes, nil), "; ")
		if (got == "") != (row.want == "") || !strings.HasPrefix(got, row.want) {
			t.Errorf("%s without %q: got %q, want %q", row.voters, row.broken, got, row.want)
		}
	}
}

func TestNoStopWithoutADataDirectory(t *testing.T) {
	nodes := votersAndReplica("abc")
	nodes[1].Health.Warnings = &[]wire.NodeWarning{{Code: wire.WarningDataDirMissing}}

	if got := reasonsToWait(nodes, nil); len(got) != 1 || !strings.Contains(got[0], "take a backup") {
		t.Errorf("got %q, want the advice to take a backup", got)
	}
}

func TestNoStopBetweenSeparateClusters(t *testing.T) {
	nodes := votersAndReplica("abc")
	nodes[0].Health.UnsealClusters = &[]string{"new"}
	nodes[1].Health.UnsealClusters = &[]string{"old"}

	if got := reasonsToWait(nodes, nil); len(got) != 1 || !strings.Contains(got[0], "separate clusters") {
		t.Errorf("got %q, want the separate clusters to be named", got)
	}
}
