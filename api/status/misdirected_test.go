package status

import (
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
)

func TestNameThatLeadsToAnotherNode(t *testing.T) {
	misdirected := wire.UnreachablePeer{Name: "b", Addr: "b.example:8300",
		Error: `the peer's certificate names node "c", which is not the expected node`}
	for _, peers := range [][]wire.UnreachablePeer{{}, {misdirected}} {
		node := func(name string) *Reported {
			return &Reported{Node: Node{Addr: "https://" + name + ".example:8200", SealStatus: &wire.SealStatus{},
				Health: &wire.HealthAnswer{Name: name, Initialized: true, CanServeCrypto: true, CanWrite: true,
					Leader: name == "a", LeaderName: "a", Members: 3, Voters: 3, UnreachablePeers: &peers}}}
		}
		r := Report{Nodes: []*Reported{node("a"), node("c"), {Node: Node{Addr: "https://b.example:8200",
			Error: "x509: certificate is valid for c.example, localhost, not b.example"}}}}
		r.Judge(time.Now())

		steps := Steps(r.Findings)
		if len(steps) != 1 || !strings.Contains(steps[0].Advice, "leads to the node c.") {
			t.Errorf("with %v: got %+v", peers, steps)
		}
	}
}
