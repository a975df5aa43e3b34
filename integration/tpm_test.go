package integration

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal/tpm/tpmtest"
	"github.com/lockstep-kms/lockstep/server/config"
)

// withTPMs starts three processes, each with its own TPM, and adds their keys with the commands in the documentation.
func withTPMs(t *testing.T, scheme string) (r *rekeying, tpms []*tpmtest.Emulator, add func(i int)) {
	tpms = []*tpmtest.Emulator{tpmtest.Start(t), tpmtest.Start(t), tpmtest.Start(t)}
	r = rekeyingOf(t, testcluster.Options{Processes: true, Config: func(i int, c *config.Node) {
		c.AutoUnseal = scheme + tpms[i].Path
	}})
	lines := commandLines(t, "operations/key-shares.md", "A TPM", 0)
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

	if said, err := r.replaceShares(""); err != nil {
		t.Fatalf("%v: %s", err, said)
	}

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

// waitUnsealState waits until a node's health reports the given auto_unseal state.
func waitUnsealState(c *testcluster.Cluster, n *testcluster.Node, want ceremony.AutoUnseal) {
	c.TB.Helper()
	c.Eventually(time.Minute, n.Name+" to say "+string(want), func(ctx context.Context) error {
		h, err := n.Client().Health(ctx)
		if err == nil && h.AutoUnseal != want {
			err = notYet("it says %q, sealed %v", h.AutoUnseal, h.Sealed)
		}
		return err
	})
}
