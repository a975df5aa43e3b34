//go:build long

package integration

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
)

// TestHoldDeletions follows the advice about held deletions after a failover and after a restore.
func TestHoldDeletions(t *testing.T) {
	t.Parallel()
	const release = "operator snapshot release"
	c := testcluster.Start(t, testcluster.Options{Processes: true})
	o := &outage{rekeying: &rekeying{t: t, c: c}, survivor: c.Nodes[2], lost: c.Nodes[:2]}
	o.takeLevel()
	key, other := createKey(t, c.Client(), "pending"), createKey(t, c.Client(), "changed later")
	o.wantText(true, "key schedule-deletion "+key+" --wait all")
	c.Stop()
	o.survivor.Start()
	o.awaitReason("sealed", o.survivor)
	o.wantText(true, "operator failover --yes", "only after the rejoin")
	o.survivor.Unseal()
	o.survivor.WaitServing()
	o.wantText(true, "key disable "+other+" --wait none")
	o.wantText(false, "doctor", "deletions are held until then")
	o.wantText(true, "operator destruction status", "until 30 days after every node is merged")
	o.wantText(true, release+" --dry-run", "are not merged", key)
	o.wantText(true, release, release+" --hold-deletions")
	o.wantText(true, release+" --hold-deletions", "on hold: 1.")
	for _, n := range o.lost {
		n.Start()
	}
	o.awaitReason("quarantined", o.lost...)
	o.wantText(true, "operator rejoin --yes")
	c.Unseal()
	o.wantText(true, "operator destruction status", ") until 2")

	file := filepath.Join(t.TempDir(), "backup")
	o.wantText(true, "operator snapshot save "+file)
	o.wantText(true, "operator snapshot restore --yes "+file)
	c.Unseal()
	o.wantText(true, release+" --dry-run", "waiting for a release", release+" --hold-deletions")
	o.wantText(true, release+" --hold-deletions --yes", "are not paused", "on hold: 1.")
	o.wantText(false, "doctor", "deletions of keys are held (1)", "used --hold-deletions", "add --dry-run")
	o.wantText(true, release+" --dry-run", key, "Nothing was changed")
	o.wantText(true, release, key)
	o.wantText(true, release+" --dry-run", "found no held deletions")

	// The hold also keeps saved states, so it is reported even if no deletion is pending.
	o.wantText(true, "operator snapshot restore --yes "+file)
	c.Unseal()
	o.wantText(true, "key cancel-deletion "+key+" --wait all")
	o.wantText(true, release+" --hold-deletions", "on hold: 0.")
	o.wantText(false, "doctor", "saved states do not expire")
	o.wantText(true, release, "now run on schedule")
	c.Eventually(30*time.Second, "the hold ends", func(ctx context.Context) error {
		h, err := c.Client().Health(ctx)
		if err == nil && strings.Contains(h.Warning, release) {
			return fmt.Errorf("warning: %s", h.Warning)
		}
		return err
	})
}
