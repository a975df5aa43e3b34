//go:build long

package integration

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/config"
)

// TestAutoUnseal follows docs/operations/key-shares.md on a cluster in which two nodes keep their key in another
// cluster and one in a file. After a power cut all nodes unseal themselves. After an operator has sealed the cluster
// none does, not even a node that was down at the time, until the cluster has been unsealed with key shares.
func TestAutoUnseal(t *testing.T) {
	t.Parallel()
	other := testcluster.Start(t, testcluster.Options{Nodes: 1})
	key, file := createKey(t, other.Client(), "unseals another cluster"), filepath.Join(t.TempDir(), "unseal.key")
	r := &rekeying{t: t, c: testcluster.Start(t, testcluster.Options{Processes: true,
		Env: []string{"AWS_ACCESS_KEY_ID=backups", "AWS_SECRET_ACCESS_KEY=elsewhere", "LOCKSTEP_AUTO_UNSEAL_AWS_ENDPOINT_URL_KMS=" + other.Nodes[0].APIAddr,
			"LOCKSTEP_AUTO_UNSEAL_AWS_ACCESS_KEY_ID=" + other.AccessKeyID, "LOCKSTEP_AUTO_UNSEAL_AWS_SECRET_ACCESS_KEY=" + other.SecretAccessKey},
		Config: func(i int, c *config.Node) {
			c.AutoUnseal = "aws-kms:" + key
			if i == 2 {
				c.AutoUnseal = "file:" + file
			}
		}})}
	nodes := r.c.Nodes
	serve := func() {
		t.Helper()
		for _, n := range nodes {
			n.WaitServing()
			waitUnsealState(r.c, n, ceremony.AutoUnsealReady)
		}
	}

	const page = "operations/key-shares.md"
	makeKey := commandLines(t, page, "Setting it up", 0)[0]
	r.mustRun(strings.ReplaceAll(makeKey, "/etc/lockstep/unseal.key", file), nil)
	waitUnsealState(r.c, nodes[0], ceremony.AutoUnsealMissing)
	add := commandLines(t, page, "Setting it up", 1)
	for _, n := range []*testcluster.Node{nodes[0], nodes[2]} {
		r.mustRun(add[0]+" --addr "+n.APIAddr, r.c.Shares)
	}
	if said := r.mustRun(add[1], nil); strings.Count(said, "yes") != 2 ||
		!strings.Contains(said, "aws-kms:arn:aws:kms:us-east-1:000000000000:key/"+key) {
		t.Error(said)
	}

	// As docs/operations/rotation.md says, repeating the command lets the other cluster retire the old key version.
	provider := &rekeying{t: t, c: other}
	provider.mustRun("lockstep key rotate "+key, nil)
	r.mustRun(add[0]+" --wait all --addr "+nodes[0].APIAddr, r.c.Shares)
	provider.mustRun("lockstep key rotation retire --before 2 --yes "+key, nil)
	r.powerCut()
	serve()
	if said := r.mustRun(add[2], nil); !strings.Contains(said, "ready on 3 of 3 nodes") {
		t.Error(said)
	}
	own, err := nodes[0].Client().Health(background(t))
	check(t, err)
	its, err := other.Client().Health(background(t))
	check(t, err)
	if all := *own.UnsealClusters; len(all) != 2 || !slices.Equal(all[1:], *its.UnsealClusters) {
		t.Errorf("%s needs %q, and its provider is %q", nodes[0].Name, all, its.UnsealClusters)
	}

	nodes[2].Kill()
	if said, err := r.run("lockstep operator seal --cluster", nil); err == nil || !strings.Contains(said, nodes[2].Name) {
		t.Errorf("%v: %s", err, said)
	}
	nodes[0].Kill()
	nodes[0].Start()
	nodes[2].Start()
	for _, n := range nodes {
		waitUnsealState(r.c, n, ceremony.AutoUnsealShares)
	}

	// Key shares lift the block for the cluster. A node that was sealed individually still needs to be given shares
	// itself.
	nodes[0].Unseal()
	nodes[2].WaitServing()
	r.powerCut()
	nodes[0].WaitServing()
	nodes[2].WaitServing()
	waitUnsealState(r.c, nodes[1], ceremony.AutoUnsealShares)
	nodes[1].Unseal()
	serve()

	other.Stop()
	r.powerCut()
	nodes[2].WaitServing()
	waitUnsealState(r.c, nodes[0], ceremony.AutoUnsealFailing)
	r.c.Unseal()
	nodes[0].WaitServing()
}
