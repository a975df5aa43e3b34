//go:build long

package integration

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

func TestUnsealByPeers(t *testing.T) {
	t.Parallel()
	r, tpms, _ := withTPMs(t, "peer:")
	nodes := r.c.Nodes
	stays := func(n *testcluster.Node, why string) {
		t.Helper()
		r.c.Eventually(time.Minute, n.Name+" to log that "+why, func(context.Context) error {
			if log, err := os.ReadFile(filepath.Join(n.Dir, "server.log")); err != nil ||
				!strings.Contains(string(log), why) {
				return notYet("it has not (%v)", err)
			}
			return nil
		})
		if h, err := n.Client().Health(background(t)); err != nil || !h.Sealed {
			t.Fatalf("%s: %+v, %v", n.Name, h, err)
		}
	}

	if said, err := r.replaceShares(""); err != nil {
		t.Fatalf("%v: %s", err, said)
	}

	// A rolling restart needs no operator. The last node is unsealed by a node that was itself restarted.
	for i, n := range nodes {
		n.Kill()
		tpms[i].PowerCycle()
		n.Start()
		waitUnsealState(r.c, n, ceremony.AutoUnsealReady)
		n.WaitServing()
	}
	r.decrypts()
	granted := map[string]bool{}
	for _, n := range nodes {
		for _, line := range readTrail(t, n) {
			if line.Name == "UnsealPeer" && line.ErrorCode == "" {
				granted[line.Details.Member] = true
			}
		}
	}
	if len(granted) != len(nodes) {
		t.Errorf("the trail has %v", granted)
	}

	r.mustRun("lockstep operator seal --addr "+nodes[0].APIAddr, nil)
	check(t, nodes[0].Stop())
	nodes[0].Start()
	waitUnsealState(r.c, nodes[0], ceremony.AutoUnsealShares)

	// All disks, TPMs and certificates together are not enough to unseal.
	r.powerCut()
	stays(nodes[1], nodes[2].Name+": the peer is sealed itself")
	nodes[0].Unseal()
	stays(nodes[1], nodes[0].Name+": the peer has not seen the node unsealed")
	r.c.Unseal()
	r.decrypts()
}
