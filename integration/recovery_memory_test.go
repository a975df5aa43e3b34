package integration

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/phrase"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// GOMEMLIMIT kills no node, so it counts for drills and the reminder, but never prevents a restore.
func TestRecoveryUnderGOMEMLIMIT(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Processes: true, Env: []string{"GOMEMLIMIT=56MiB"}})
	r := &rekeying{t: t, c: c}
	for i := range 64 {
		c.Eventually(time.Minute, "the secret is written", func(ctx context.Context) error {
			_, err := c.Nodes[0].Client().PutSecret(ctx,
				&kms.PutSecretRequest{Name: fmt.Sprint("kv/", i), Value: fmt.Appendf(nil, `{"v":"%100000d"}`, i)})
			return err
		})
	}

	c.Nodes[0].Renew() // The node repeats its periodic checks.
	c.Eventually(time.Minute, "doctor reminds", func(context.Context) error {
		said, _ := r.run("lockstep doctor", nil)
		if !strings.Contains(said, phrase.RecoveryMemory) || !strings.Contains(said, " MiB\n  raise the memory") {
			return fmt.Errorf("got this output, want a reminder with an amount and advice:\n%s", said)
		}
		return nil
	})

	part := &ceremony.StageSnapshotRequest{Stage: strings.Repeat("0a", 16), Data: []byte{1}, Size: 60 << 20}
	check(t, c.Client().StageSnapshot(background(t), part))
	part.Drill = true
	part.Part = 1
	err := c.Client().StageSnapshot(background(t), part)
	if want := "on nodes node-0, node-1, node-2"; !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("a large drill: got %v, want a refusal %s", err, want)
	}

	backup := filepath.Join(t.TempDir(), "backup")
	r.mustRun("lockstep operator snapshot save "+backup, nil)
	r.mustRun("lockstep operator snapshot restore --yes --unseal "+backup, c.Shares)
}
