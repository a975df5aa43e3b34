package integration

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/audit/verify"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
)

func checkpointOf(t *testing.T, c *testcluster.Cluster) *chain.Checkpoint {
	t.Helper()
	answer, err := c.Leader().Client().GetAuditCheckpoint(background(t))
	check(t, err)
	raw, err := json.Marshal(answer)
	check(t, err)
	checkpoint, err := verify.ParseCheckpoint(raw)
	check(t, err)
	return checkpoint
}

func auditLogOf(t *testing.T, n *testcluster.Node) string {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join(n.Dir, "audit.jsonl"))
	check(t, err)
	return string(raw)
}

func verifyLog(t *testing.T, checkpoint *chain.Checkpoint, log string) *verify.Report {
	t.Helper()
	open := func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(log)), nil }
	r, err := verify.Files([]verify.File{{Name: "audit.jsonl", Open: open}}, verify.Options{Checkpoint: checkpoint})
	check(t, err)
	return r
}

// waitAnchored waits until a checkpoint names the nodes. They store their first head in the background.
func waitAnchored(c *testcluster.Cluster, through *testcluster.Node, nodes ...*testcluster.Node) {
	for _, n := range nodes {
		c.Eventually(30*time.Second, n.Name+" is anchored", func(ctx context.Context) error {
			_, _, err := anchorOf(ctx, c, through, n)
			return err
		})
	}
}

// verifyTrail verifies a node's trail against the cluster's checkpoint.
func verifyTrail(t *testing.T, c *testcluster.Cluster, n *testcluster.Node) {
	t.Helper()
	waitAnchored(c, c.Leader(), n)
	for _, f := range verifyLog(t, checkpointOf(t, c), auditLogOf(t, n)).Faults() {
		t.Errorf("%s: %v", n.Name, f)
	}
}

// A node is replaced without its audit files, and then with them. Finally only the files are deleted.
func TestAuditLogOfReplacedNode(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{})
	n, path := c.Followers()[0], "audit.jsonl"
	var last time.Time
	stop := func() (string, *chain.Checkpoint) {
		c.Eventually(30*time.Second, "the node is anchored", func(ctx context.Context) error {
			if a, _, err := anchorOf(ctx, c, n, n); err != nil || !a.Time.After(last) {
				return notYet("%+v, %v", a, err)
			}
			return nil
		})
		check(t, n.Stop())
		last = time.Now()
		return auditLogOf(t, n), checkpointOf(t, c)
	}
	run := func() (string, *chain.Checkpoint) {
		n.Start()
		n.Unseal()
		n.WaitServing()
		return stop()
	}
	old, before := stop()
	n.Wipe()
	check(t, os.Remove(filepath.Join(n.Dir, path)))
	middle, between := run()
	n.Wipe()
	fresh, after := run()
	for i, checkpoint := range []*chain.Checkpoint{nil, before, between, after} {
		for j, log := range []string{old, fresh, old + fresh} {
			if f := verifyLog(t, checkpoint, log).Faults(); len(f) > 0 {
				t.Errorf("checkpoint %d, log %d: %v", i, j, f)
			}
		}
	}
	r := verifyLog(t, after, old+fresh)
	if len(after.Former) != 1 || len(r.Nodes) != 2 || !r.Nodes[0].Complete || !r.Nodes[1].Complete {
		t.Errorf("%+v\n%+v", after, r)
	}
	if len(verifyLog(t, after, middle).Faults()) == 0 {
		t.Error("a log that was cut back to a replacement verifies")
	}
	truncated := strings.Join(strings.SplitAfter(old, "\n")[:3], "")
	if len(verifyLog(t, after, truncated+fresh).Faults()) == 0 {
		t.Error("the old node's log was truncated, and verifies")
	}
	check(t, os.Remove(filepath.Join(n.Dir, path)))
	check(t, os.Remove(filepath.Join(n.DataDir(), "audit.state")))
	if log, checkpoint := run(); len(verifyLog(t, checkpoint, log).Faults()) == 0 {
		t.Error("deleting the files passes for a replacement")
	}
}
