//go:build long

package integration

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/backup/store"
	"github.com/lockstep-kms/lockstep/server/backup/store/s3test"
	"github.com/lockstep-kms/lockstep/server/config"
)

func TestScheduledBackupInBucketRestores(t *testing.T) {
	t.Parallel()
	s := s3test.Start(t)
	to := store.Scheme + s3test.Bucket + "/prod"
	b, err := store.NewBucket(to, s.Getenv)
	check(t, err)
	testScheduledBackupRestores(t, 1, to, b, s.Env())
}

// TestScheduledBackupRestores loses every disk of a cluster with scheduled backups, and restores the cluster with the
// documented commands.
func TestScheduledBackupRestores(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	testScheduledBackupRestores(t, 3, dir, store.Directory{Path: dir}, nil)
}

func testScheduledBackupRestores(t *testing.T, nodes int, to string, p store.Store, env []string) {
	c := testcluster.Start(t, testcluster.Options{Nodes: nodes, Processes: true, TLS: true, Env: env,
		Config: func(_ int, c *config.Node) { c.Backup.Schedule, c.Backup.To = 24*time.Hour, to }})
	backups := func(want int) (names []string) {
		t.Helper()
		c.Eventually(30*time.Second, "a backup is made by schedule", func(ctx context.Context) error {
			all, err := p.List(ctx)
			names = nil
			for _, f := range all {
				if strings.HasPrefix(f.Name, "lockstep-") {
					names = append(names, f.Name)
				}
			}
			if err != nil || len(names) != want {
				return notYet("%q, %v", names, err)
			}
			return nil
		})
		return names
	}
	first := backups(1)[0]
	key := createKey(t, c.Client(), "kept")
	e, err := c.Client().Encrypt(background(t), &kms.EncryptRequest{KeyID: key, Plaintext: []byte("kept")})
	check(t, err)

	// The backup is deleted from outside, and the nodes notice that when they start.
	c.Stop()
	check(t, p.Remove(t.Context(), first))
	for _, n := range c.Nodes {
		n.Start()
	}
	c.Unseal()
	last := backups(1)[0]
	o := operator{t, c, t.TempDir(), env}
	for _, command := range commandArgs(t, "operations/backups.md", "Scheduled backups") {
		for i := range command {
			command[i] = strings.Replace(command[i], "/srv/lockstep-backups", to, 1)
		}
		o.must(nil, command...)
	}
	c.Eventually(10*time.Second, "health tells of the backup", func(ctx context.Context) error {
		for _, n := range c.Nodes {
			if h, err := n.Client().Health(ctx); err == nil && h.Backup != nil && h.Backup.Made != nil && strings.Contains(last, h.Name) && h.Backup.Failure == "" {
				return nil
			}
		}
		return notYet("no node has made %s", last)
	})

	c.Stop()
	for _, n := range c.Nodes {
		n.Wipe()
		n.Start()
	}
	c.Eventually(30*time.Second, "doctor advises a restore, and not init", func(ctx context.Context) error {
		said, _ := command(ctx, t, c, "doctor", "--cacert", c.CACert())
		if !strings.Contains(said, "snapshot restore") || strings.Contains(said, "operator init") {
			return notYet("%s", said)
		}
		return nil
	})
	waitUntilFormed(c)
	o.must(nil, "operator", "snapshot", "restore", to)
	c.Unseal()
	for _, n := range c.Nodes {
		n.WaitServing()
		d, err := n.Client().Decrypt(background(t), &kms.DecryptRequest{CiphertextBlob: e.CiphertextBlob})
		if err != nil || string(d.Plaintext) != "kept" {
			t.Errorf("%s: a ciphertext of before: %v", n.Name, err)
		}
	}
	for _, n := range c.Nodes {
		if h, err := n.Client().Health(background(t)); err != nil || !h.Backup.AwaitsRelease {
			t.Errorf("%s does not wait for the release: %+v, %v", n.Name, h, err)
		}
	}
	o.must(nil, "operator", "snapshot", "release")
	if all := backups(2); all[0] != last { // the restored state is backed up, too
		t.Errorf("the backup before the restore is gone: %q", all)
	}
}
