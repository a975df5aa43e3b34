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
	"github.com/lockstep-kms/lockstep/seal/tpm/tpmtest"
	"github.com/lockstep-kms/lockstep/server"
)

// withTPMs starts three processes, each with its own TPM, and adds their keys with the commands in the documentation.
func withTPMs(t *testing.T, scheme string) (r *rekeying, tpms []*tpmtest.Emulator, add func(i int)) {
	tpms = []*tpmtest.Emulator{tpmtest.Start(t), tpmtest.Start(t), tpmtest.Start(t)}
	r = rekeyingOf(t, testcluster.Options{Processes: true, Config: func(i int, c *server.Config) {
		c.AutoUnseal = scheme + tpms[i].Path
	}})
	lines := pageBlock(t, "../docs/operations/auto-unseal.md", "## A TPM")
	add = func(i int) {
		t.Helper()
		command, _, _ := strings.Cut(lines[i], "https://")
		r.c.Eventually(time.Minute, "the key to be added", func(context.Context) error {
			if said, err := r.run(command+r.c.Nodes[i].APIAddr, r.c.Shares); err != nil {
				return notYet("%s", said)
			}
			return nil
		})
		waitUnsealState(r.c, r.c.Nodes[i], ceremony.AutoUnsealReady)
	}
	for i := range tpms {
		add(i)
	}
	return r, tpms, add
}

func TestUnsealByTPM(t *testing.T) {
	t.Parallel()
	r, tpms, add := withTPMs(t, "tpm:")
	nodes := r.c.Nodes

	// Simulate a power cut in which a mainboard dies.
	for i, n := range nodes {
		n.Kill()
		tpms[i].PowerCycle()
	}
	tpms[2].Replace()
	for _, n := range nodes {
		n.Start()
	}
	waitUnsealState(r.c, nodes[2], ceremony.AutoUnsealMissing)
	nodes[2].Unseal()
	r.decrypts()
	add(2)
	if said := r.mustRun("lockstep operator auto-unseal", nil); strings.Count(said, "tpm:") != 3 {
		t.Errorf("the new TPM did not take the place of the old one:\n%s", said)
	}

	check(t, os.Remove(tpms[0].Path))
	if said, err := r.run("lockstep operator auto-unseal add", r.c.Shares); err == nil || !strings.Contains(said, "enable the TPM") {
		t.Errorf("the first node has no TPM: %v: %s", err, said)
	}
}

func TestUnsealByPeers(t *testing.T) {
	t.Parallel()
	r, tpms, _ := withTPMs(t, "peer:")
	nodes := r.c.Nodes
	stays := func(n *testcluster.Node, why string) {
		t.Helper()
		r.c.Eventually(time.Minute, n.Name+" to log that "+why, func(context.Context) error {
			if log, err := os.ReadFile(filepath.Join(n.Dir, "server.log")); err != nil || !strings.Contains(string(log), why) {
				return notYet("it has not (%v)", err)
			}
			return nil
		})
		if h, err := n.Client().Health(background(t)); err != nil || !h.Sealed {
			t.Fatalf("%s: %+v, %v", n.Name, h, err)
		}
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
	stays(nodes[1], nodes[2].Name+": it is sealed itself")
	nodes[0].Unseal()
	stays(nodes[1], nodes[0].Name+": it has not seen the node unsealed")
	r.c.Unseal()
	r.decrypts()
}
