package integration

import (
	"bytes"
	"context"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
)

// says runs a command with the cluster's shares as its input, and checks its result.
func says(t *testing.T, c *testcluster.Cluster, succeeds bool, line string, texts ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), testcluster.Binary(t), strings.Fields(line)...)
	cmd.Env, cmd.Stdin = environment(c), strings.NewReader(strings.Join(c.Shares, "\n"))
	out, err := cmd.CombinedOutput()
	lacks := func(text string) bool { return !strings.Contains(strings.Join(strings.Fields(string(out)), " "), text) }
	if (err == nil) != succeeds || slices.ContainsFunc(texts, lacks) {
		t.Fatalf("%s: got %v, want success %v and %q in:\n%s", line, err, succeeds, texts, out)
	}
}

func logFile(n *testcluster.Node) string { return filepath.Join(n.DataDir(), "raft", "raft.db") }

func flipBit(t *testing.T, file string) {
	raw, err := os.ReadFile(file)
	check(t, err)
	raw[len(raw)/2] ^= 1
	check(t, os.WriteFile(file, raw, 0o600))
}

// withSnapshots returns a cluster whose nodes all have two snapshots, and a key that they contain.
func withSnapshots(t *testing.T, nodes int) (*testcluster.Cluster, string) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: nodes, Config: manySnapshots(10_000)})
	key := createKey(t, c.Client(), "before")
	for _, n := range c.Nodes {
		twoSnapshots(t, c, n)
	}
	return c, key
}

// awaitLostLog checks that the nodes elect nobody, and say why.
func awaitLostLog(t *testing.T, c *testcluster.Cluster) {
	for _, n := range c.Nodes {
		n.Start()
	}
	began := time.Now()
	for _, n := range c.Nodes {
		c.Eventually(20*time.Second, "advice for a lost log", func(ctx context.Context) error {
			h, err := n.Client().Health(ctx)
			if err != nil {
				return err
			}
			if h.LeaderName != "" {
				t.Fatalf("%s was elected", h.LeaderName)
			}
			advises := strings.Contains(h.Warning, "raft.db") && strings.Contains(h.Warning, "operator recover")
			if !advises || time.Since(began) < 3*n.Config.Raft.ElectionTimeout {
				return notYet("%+v", h)
			}
			return nil
		})
	}
}

func TestSoleVoterWithoutItsLog(t *testing.T) {
	c, key := withSnapshots(t, 1)
	n := c.Nodes[0]
	c.Stop()
	check(t, os.Remove(logFile(n)))
	for range 2 {
		says(t, c, false, "operator fsck "+n.DataDir(), "raft.db", "operator recover")
		awaitLostLog(t, c)
		says(t, c, true, "operator unseal")
		says(t, c, false, "encrypt --timeout 1s "+key)
		says(t, c, false, "doctor", "raft.db")
		c.Stop()
	}

	kept := filepath.Join(t.TempDir(), "kept")
	check(t, os.CopyFS(kept, os.DirFS(n.DataDir())))
	says(t, c, true, "operator recover --yes --data-dir "+n.DataDir(), "the log is lost")
	says(t, c, true, "operator fsck "+n.DataDir())
	n.Start()
	n.Unseal()
	n.WaitServing()
	check(t, roundTrip(background(t), key, n.Client(), n.Client()))
	says(t, c, true, "operator snapshot merge --dry-run "+kept, "raft.db")
}

func TestSoleVoterWithoutLogOrSnapshot(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 1})
	n := c.Nodes[0]
	n.Stop()
	check(t, os.Remove(logFile(n)))
	says(t, c, false, "operator fsck "+n.DataDir(), "raft.db", "restore a backup")
	n.Start()
	says(t, c, false, "doctor", "raft.db", "restore a backup")
}

func TestAllVotersWithoutTheirLogs(t *testing.T) {
	c, key := withSnapshots(t, 3)
	c.Stop()
	c.EndInvariants()
	for _, n := range c.Nodes {
		check(t, os.Truncate(logFile(n), 0))
	}
	awaitLostLog(t, c)

	says(t, c, true, "operator failover --unseal --yes")
	for _, n := range c.Nodes {
		n.WaitServing()
		check(t, roundTrip(background(t), key, n.Client(), n.Client()))
	}
	createKey(t, c.Client(), "after")
}

// One machine is gone, and another has lost its log. Only the third has the newest key.
func TestDoctorAdvisesTheFailoverFromTheIntactNode(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) *testcluster.Cluster{
		"with snapshots": func(t *testing.T) *testcluster.Cluster {
			c, _ := withSnapshots(t, 3)
			return c
		},
		"without": func(t *testing.T) *testcluster.Cluster {
			t.Parallel()
			return testcluster.Start(t, testcluster.Options{})
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := start(t)
			forgetful, intact, gone := c.Nodes[0], c.Nodes[1], c.Nodes[2]
			key := createKey(t, intact.Client(), "newest")
			gone.Stop()
			forgetful.Stop()
			intact.Stop() // After a start, it has applied as little as the node without a log.
			c.EndInvariants()
			check(t, os.Remove(logFile(forgetful)))
			forgetful.Start()
			intact.Start()

			advice := "fail over to the intact data of " + intact.Name + ": 'lockstep operator failover --unseal'"
			c.Eventually(20*time.Second, "the advice", func(ctx context.Context) error {
				doctor := exec.CommandContext(ctx, testcluster.Binary(t), "doctor")
				doctor.Env = environment(c)
				out, _ := doctor.CombinedOutput()
				said := strings.Join(strings.Fields(string(out)), " ")
				if strings.Contains(said, "operator recover") {
					t.Fatalf("got %s, want no advice to recover", out)
				}
				if strings.Count(said, advice) != 1 || !strings.Contains(said, "raft.db") ||
					strings.Contains(said, "wait a few seconds") {
					return notYet("%s", out)
				}
				return nil
			})

			says(t, c, true, "operator failover --unseal --yes")
			c.Eventually(time.Minute, "both nodes vote", func(ctx context.Context) error {
				if h, err := intact.Client().Health(ctx); err != nil || h.Voters != 2 {
					return notYet("%+v, %v", h, err)
				}
				return nil
			})
			if h, err := forgetful.Client().Health(background(t)); err != nil || h.Sealed {
				forgetful.Unseal()
			}
			forgetful.WaitServing()
			check(t, roundTrip(background(t), key, intact.Client(), forgetful.Client()))
		})
	}
}

func TestOneVoterWithoutItsLogRepairsItself(t *testing.T) {
	c, _ := withSnapshots(t, 3)
	n := c.Followers()[0]
	n.Stop()
	c.EndInvariants()
	key := createKey(t, c.ClientOf(c.Leader()), "later")
	check(t, os.Remove(logFile(n)))
	n.Start()
	n.Unseal()
	n.WaitServing()
	check(t, roundTrip(background(t), key, n.Client(), n.Client()))

	c.Eventually(30*time.Second, "the node can lead again", func(ctx context.Context) error {
		_, err := c.Client().TransferLeadership(ctx, &kms.TransferLeadershipRequest{Name: n.Name})
		return err
	})
	createKey(t, n.Client(), "after")
}

// The snapshot of a recovery has one voter, which must not elect itself beside the leader of the later members.
func TestFormerSoleVoterWithoutItsLog(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{})
	first := c.Leader()
	others := c.Followers()
	c.Stop()
	c.EndInvariants()
	says(t, c, true, "operator recover --yes --data-dir "+first.DataDir())
	for _, n := range others {
		n.Wipe()
	}
	restart := func() {
		for _, n := range c.Nodes {
			n.Start()
		}
		c.Unseal()
	}
	restart()
	c.Eventually(time.Minute, "three voters", func(ctx context.Context) error {
		if h, err := first.Client().Health(ctx); err != nil || h.Voters < 3 {
			return notYet("%+v, %v", h, err)
		}
		return nil
	})
	key := createKey(t, first.Client(), "only in the log")

	c.Stop()
	check(t, os.Remove(logFile(first)))
	restart()
	check(t, roundTrip(background(t), key, first.Client(), others[0].Client()))
}

// The directory that was left behind is merged whole, but only a backup has the key that its log had.
func TestBackupBeyondAMergedDirectoryIsReported(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 2, Config: func(i int, cfg *config.Node) {
		manySnapshots(10_000)(i, cfg)
		cfg.Replica = i == 1
	}})
	voter, replica := c.Nodes[0], c.Nodes[1]
	twoSnapshots(t, c, voter)
	twoSnapshots(t, c, replica) // Without one, it cannot be unsealed before the failover.
	check(t, replica.Stop())
	restart := func(n *testcluster.Node, backups string) {
		check(t, n.Stop())
		n.Config.Raft.SnapshotThreshold, n.Config.Backup.To = 10_000, backups
		if backups != "" {
			n.Config.Backup.Schedule = 24 * time.Hour
		}
		n.Start()
		n.Unseal()
	}
	restart(voter, "")
	voter.WaitServing()
	key := createKey(t, voter.Client(), "only in the log")
	backups := t.TempDir()
	restart(voter, backups)
	var backup []string
	c.Eventually(time.Minute, "a backup", func(context.Context) error {
		if backup, _ = filepath.Glob(filepath.Join(backups, "*.backup")); len(backup) == 0 {
			return notYet("none")
		}
		return nil
	})
	c.Stop()
	c.EndInvariants()
	check(t, os.Remove(logFile(voter)))

	restart(replica, backups)
	says(t, c, true, "operator failover --unseal --yes")
	replica.WaitServing()
	says(t, c, true, "operator snapshot merge --yes --repeat-revocations "+voter.DataDir(), "raft.db")
	c.Eventually(time.Minute, "advice to merge the backup", func(ctx context.Context) error {
		if out, _ := command(ctx, t, c, "doctor"); !strings.Contains(out, filepath.Base(backup[0])) {
			return notYet("%s", out)
		}
		return nil
	})
	says(t, c, true, "operator snapshot merge --yes "+backup[0], key)
}

// damageEntry flips a bit in the first or the last entry of a stopped node's log.
func damageEntry(t *testing.T, n *testcluster.Node, pick func(*bbolt.Cursor) ([]byte, []byte)) {
	db, err := bbolt.Open(logFile(n), 0o600, nil)
	check(t, err)
	defer db.Close()
	check(t, db.Update(func(tx *bbolt.Tx) error {
		logs := tx.Bucket([]byte("logs"))
		key, value := pick(logs.Cursor())
		value = bytes.Clone(value)
		value[bytes.Index(value, []byte("Extensions"))+len("Extensions")+3] ^= 1
		return logs.Put(key, value)
	}))
}

func TestRescuePassesOverUnneededDamage(t *testing.T) {
	c, _ := withSnapshots(t, 1)
	n := c.Nodes[0]
	n.Stop()
	rare := n.Config
	rare.Raft.SnapshotThreshold = 1000
	n.Configure(rare)
	n.Start()
	n.Unseal()
	n.WaitServing()
	key := createKey(t, n.Client(), "only in the log")
	n.Stop()

	damageEntry(t, n, (*bbolt.Cursor).First)
	flipBit(t, snapshots(t, n)[0])
	kept := filepath.Join(t.TempDir(), "kept")
	check(t, os.CopyFS(kept, os.DirFS(n.DataDir())))
	says(t, c, false, "operator fsck "+kept, "problems found: 2", "can still be read")

	damageEntry(t, n, (*bbolt.Cursor).Last)
	says(t, c, false, "operator recover --yes --data-dir "+n.DataDir(), "is damaged")
	damageEntry(t, n, (*bbolt.Cursor).Last)
	says(t, c, true, "operator recover --yes --data-dir "+n.DataDir(), "entry 1 is corrupt", "state is complete")
	n.Start()
	n.Unseal()
	n.WaitServing()
	check(t, roundTrip(background(t), key, n.Client(), n.Client()))
	says(t, c, true, "operator snapshot merge --dry-run "+kept, "entry 1 is corrupt", "state is complete")
}

// The list is in the documentation of package storage.
func TestEveryFileOfADataDirectoryIsListed(t *testing.T) {
	t.Parallel()
	doc, err := os.ReadFile("../storage/doc.go")
	check(t, err)
	_, table, _ := strings.Cut(string(doc), "if missing\n")
	table, _, _ = strings.Cut(table, "//\n")

	c := testcluster.Start(t, testcluster.Options{Nodes: 1, Config: func(i int, cfg *config.Node) {
		manySnapshots(1)(i, cfg)
		cfg.Backup.Schedule, cfg.Backup.To = 24*time.Hour, t.TempDir()
	}})
	n := c.Nodes[0]
	saved := filepath.Join(t.TempDir(), "saved.backup")
	createKey(t, c.Client(), "before")
	says(t, c, true, "operator snapshot save "+saved)
	says(t, c, true, "operator snapshot restore --yes --unseal "+saved)
	n.WaitServing()
	twoSnapshots(t, c, n)
	c.Eventually(30*time.Second, "the schedule has written its marks", func(context.Context) error {
		_, err := os.Stat(filepath.Join(n.DataDir(), "backup-marks"))
		return err
	})
	says(t, c, true, "operator seal")
	n.Stop()

	// Other tests make these: TestHSMByThePage, TestSharesGoOnlyToKnownAddresses, and those of a rejoin.
	unseen := []string{"auto-unseal.stopped", "addresses.json", "set-aside.json", "left-behind-*/"}
	unchecked := []string{"lock", "audit.state", "before-restore/*", "runs.json"} // No start needs them.
	var listed []string
	for _, row := range regexp.MustCompile(`(?m)^//\t(\S+)`).FindAllStringSubmatch(table, -1) {
		files, _ := filepath.Glob(filepath.Join(n.DataDir(), row[1]))
		if len(files) == 0 && !slices.Contains(unseen, row[1]) {
			t.Errorf("%s is listed, but does not exist", row[1])
		}
		listed = append(listed, files...)
		if len(files) == 0 || slices.Contains(unchecked, row[1]) {
			continue
		}

		intact, err := os.ReadFile(files[0])
		check(t, err)
		if files[0] == logFile(n) { // Most of that file is unused.
			damageEntry(t, n, (*bbolt.Cursor).Last)
		} else {
			flipBit(t, files[0])
		}
		says(t, c, false, "operator fsck "+n.DataDir(), "problems found")
		check(t, os.WriteFile(files[0], intact, 0o600))
	}

	says(t, c, true, "operator fsck "+n.DataDir())
	check(t, filepath.WalkDir(n.DataDir(), func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() && !slices.Contains(listed, path) {
			t.Errorf("%s is not listed in storage/doc.go", path)
		}
		return err
	}))
}

func TestPaperShares(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 1, Sealed: true})
	for i, share := range c.Shares {
		c.Shares[i] = strings.ToUpper(share[:60]) + "\r\n  " + share[60:]
	}
	_, err := c.Client().Unseal(background(t), client.UnsealRequest{Share: kms.SensitiveString(c.Shares[4])})
	check(t, err)
	says(t, c, true, "operator unseal", "unsealed")
	says(t, c, true, "operator unseal", "1, 2, 3, 4, 5 (of 5)")

	says(t, c, false, "operator snapshot merge "+c.Shares[0][:60], "stat [redacted]: no such file")
	says(t, c, false, "operator unseal "+c.Shares[0], "put quotes around")

	c.Shares[1] = c.Shares[1][:36] + "1" + c.Shares[1][37:]
	says(t, c, false, "operator unseal", "Entry 2 failed", "character 37 is wrong", "Entry 5 is share 5, and is valid")

	c.Shares[2] = c.Shares[2][:20] + strings.Repeat("?", 12) + c.Shares[2][32:]
	says(t, c, false, "operator unseal", "Entry 2 failed", "Entry 3 failed")
	c.Shares = slices.Delete(c.Shares, 1, 2)
	says(t, c, false, "operator unseal", "Entry 2 failed", "Entry 4 is share 5, and is valid")
}

func TestIrreplaceableOutputIsSynced(t *testing.T) {
	t.Parallel()
	strace := need.Program(t, "strace")
	c := testcluster.Start(t, testcluster.Options{Nodes: 1})
	says(t, c, true, "user create app")
	dir := t.TempDir()
	trace := func(line string, options ...string) string {
		out, err := os.Create(filepath.Join(dir, "out"))
		check(t, err)
		defer out.Close()
		args := slices.Concat([]string{"-f", "-y", "-e", "trace=fsync,/^rename"}, options,
			[]string{testcluster.Binary(t)}, strings.Fields(line))
		var said strings.Builder
		cmd := exec.CommandContext(t.Context(), strace, args...)
		cmd.Env, cmd.Stdin = environment(c), strings.NewReader(strings.Join(c.Shares, "\n"))
		cmd.Stdout, cmd.Stderr = out, &said
		if err := cmd.Run(); err != nil {
			t.Fatalf("%s: %v: %s", line, err, &said)
		}
		return said.String()
	}

	for line, want := range map[string]bool{"operator rekey -o json": true, "access-key create app": true,
		"key list": false} {
		if said := trace(line); strings.Contains(said, "fsync(1<") != want {
			t.Errorf("%s: want a sync: %v, got %s", line, want, said)
		}
	}
	if said := trace("access-key create app", "-e", "inject=fsync:error=EIO"); !strings.Contains(said, "Warning") {
		t.Errorf("a failed sync: %s", said)
	}
}
