package integration

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/config"
)

// TestDestruction deletes a key and tracks its remains. They are in the log and the snapshots until those are replaced,
// and in the backup until it is removed. A node that does not respond is not assumed to be free of them.
func TestDestruction(t *testing.T) {
	t.Parallel()
	testcluster.Binary(t) // Build the binary before any deadline starts.
	s := startScheduled(t, func(i int, c *config.Node) {
		c.Raft.TrailingLogs, c.Raft.SnapshotThreshold, c.Raft.SnapshotInterval = 10, 10, 50*time.Millisecond
		if i == 0 {
			c.Backup = config.Backup{Schedule: time.Hour, To: t.TempDir(), Retain: 24 * time.Hour}
		}
	})
	ctx, cl := background(t), s.Client()
	key, week := createKey(t, cl, "doomed"), 7
	_, err := cl.ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionRequest{KeyID: key, PendingWindowInDays: &week})
	check(t, err)
	status := func(ctx context.Context) (left string, a *ceremony.DestructionStatusAnswer, err error) {
		if a, err = cl.DestructionStatus(ctx, &ceremony.DestructionStatusRequest{KeyID: key}); err != nil {
			return "", nil, err
		}
		for _, l := range a.Keys[0].Left {
			left += l.Node + " " + string(l.Copy) + "\n"
		}
		for _, n := range a.Nodes {
			if n.Reason != "" {
				left += n.Node + " " + n.Reason + "\n"
			}
		}
		return left, a, nil
	}
	until := func(what string, want func(left string) bool) (a *ceremony.DestructionStatusAnswer) {
		t.Helper()
		s.Eventually(30*time.Second, what, func(ctx context.Context) error {
			var left string
			if left, a, err = status(ctx); err == nil && !want(left) {
				err = notYet("%s", left)
			}
			return err
		})
		return a
	}
	s.passed.Add(int64(8 * wholeDay))
	a := until("copies of a deleted key", func(left string) bool {
		return strings.Contains(left, s.Nodes[0].Name+" backups\n") && strings.Count(left, " log\n") == len(s.Nodes)
	})
	if k := a.Keys[0]; k.Keyring != ceremony.KeyringPresent || k.InUse || a.Nodes[0].Backups == nil {
		t.Errorf("%+v", a)
	}
	lines := destructionCommands(t)
	for i, want := range []string{"3 nodes", "may be there"} {
		line := strings.ReplaceAll(lines[i], "1234abcd-12ab-34cd-56ef-1234567890ab", key)
		s.Eventually(time.Minute, line, func(ctx context.Context) error {
			said, err := command(ctx, t, s.Cluster, strings.Fields(line)[1:]...)
			if err != nil || !strings.Contains(said, key) || !strings.Contains(said, want) {
				return notYet("%v: %s", err, said)
			}
			return nil
		})
	}
	for i := range 60 {
		createKey(t, cl, string(rune('a'+i%26)))
	}
	until("logs and snapshots that have moved on", func(left string) bool { return left == s.Nodes[0].Name+" backups\n" })
	gone := s.Followers()[0]
	check(t, gone.Stop())
	until("a node that is stopped", func(left string) bool {
		return strings.Contains(left, gone.Name+" it does not respond\n")
	})
}

// destructionCommands returns the two commands of docs/operations/backups.md: for all deleted keys, and for one.
func destructionCommands(t *testing.T) []string {
	t.Helper()
	lines := commandLines(t, "operations/backups.md", "Remaining copies of deleted keys", 0)
	if len(lines) != 2 {
		t.Fatalf("the page has %q", lines)
	}
	return lines
}
