//go:build long && linux

package integration

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/kms"
)

// TestIncidents plays ordinary incidents on real processes, for an operator who has no metrics token and only runs the
// commands that the product prints. Each must end with three healthy voters, every key and a usable backup.
func TestIncidents(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name string
		play func(*incident)
	}{
		{"a power cut, and the lagging node returns first", laggingNodeReturnsFirst},
		{"a machine is lost", machineIsLost},
		{"two nodes are lost", twoNodesAreLost},
		{"two nodes are lost, and only a backup has the last key", survivorLags},
		{"a disk fills and is freed", diskFills},
		{"the addresses change", addressesChange},
		{"a secret is destroyed by mistake", secretIsDestroyed},
		{"all machines are reverted", allAreReverted},
		{"all machines are reverted, and then lost", revertedThenLost},
		{"a share holder leaves", holderLeaves},
		{"all disks are lost", allDisksAreLost},
		{"the backup destination is gone", destinationIsGone},
		{"a rekey is never finished", rekeyIsForgotten},
		{"no inodes are free", inodesRunOut},
		{"a configuration is copied to another host", configurationIsCopied},
		{"the wrong key is scheduled for deletion", wrongKeyIsScheduled},
		{"the audit file cannot be opened", auditFileCannotBeOpened},
		{"a rotated audit file is damaged", rotatedFileIsDamaged},
		{"the administrator's credential is lost", credentialIsLost},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			in := newIncident(t)
			tc.play(in)
			in.checkRecovered()
		})
	}
}

func laggingNodeReturnsFirst(in *incident) {
	in.must("key schedule-deletion " + createKey(in.t, in.c.Client(), "a deletion for the failover to hold"))
	in.scheduleBackups(daily)
	lagging := in.c.Nodes[0]
	lagging.Kill()
	in.addKey()
	in.c.Kill()
	lagging.Start()
	in.followDoctor("operator failover")
	in.addKey()
	in.awaitNextStep("start them with their data directories")
	in.startAll()
	in.followDoctor("operator rejoin")
	in.followDoctor("operator snapshot release")
	in.checkBackupHasEveryKey()
}

func machineIsLost(in *incident) {
	in.scheduleBackups(daily)
	in.addKey()
	lost := in.c.Nodes[0] // Commands try the first address first.
	lost.Kill()
	lost.Wipe()
	in.awaitNextStep("start a replacement")
	lost.Start()
	in.awaitNextStep("submit the threshold")
	in.followDoctor("operator unseal")
}

func twoNodesAreLost(in *incident) {
	in.scheduleBackups(daily)
	in.addKey()
	in.checkKeys() // A key is recoverable only if it has reached the survivor.
	loseTwoNodes(in)
}

func survivorLags(in *incident) {
	survivor := in.c.Nodes[2]
	in.checkKeys()
	check(in.t, survivor.Stop())
	copyTree(in.t, survivor.DataDir(), survivor.DataDir()+".snapshot")
	lost := in.addKey()
	in.scheduleBackups(daily)
	survivor.Kill()
	survivor.Wipe()
	check(in.t, os.Rename(survivor.DataDir()+".snapshot", survivor.DataDir()))
	loseTwoNodes(in)
	in.follow(in.followDoctor("operator snapshot merge"), "key enable", "KEY", lost)
}

func loseTwoNodes(in *incident) {
	for _, n := range in.c.Nodes[:2] {
		n.Kill()
		n.Wipe()
	}
	in.startAll()
	in.awaitNextStep("started without data")
	in.followDoctor("operator failover")
	in.awaitNextStep("submit the threshold")
	in.followDoctor("operator unseal")
	in.followDoctor("operator rejoin --unseal --give-up")
}

// diskFills fills the disk that has the data and the audit log of the leader.
func diskFills(in *incident) {
	t, n, disk := in.t, in.c.Nodes[0], in.t.TempDir()
	if err := unix.Mount("none", disk, "tmpfs", 0, "size=128m,mode=700"); err != nil {
		need.Missing(t, "mounting a disk needs root: %v", err)
	}
	t.Cleanup(func() { check(t, unix.Unmount(disk, unix.MNT_DETACH)) })
	in.c.Stop()
	copyTree(t, n.Dir+"/.", disk)
	n.Config.DataDir, n.Config.Audit.File = filepath.Join(disk, "data"), filepath.Join(disk, "audit.jsonl")
	in.scheduleBackups(daily)
	in.poll(n.Name+" leads", func(context.Context) error { // It cannot while its directory counts as a copy.
		if in.c.Leader() == n {
			return nil
		}
		said, _ := in.run("operator transfer-leader " + n.Name)
		return notYet("%s", said)
	})
	pid, filler := n.PID(), filepath.Join(disk, "filler")
	if err := os.WriteFile(filler, make([]byte, 128<<20), 0o600); err == nil {
		t.Fatal("the disk is not full")
	}
	in.c.Eventually(time.Minute, "a refused write", func(ctx context.Context) error {
		if _, err := n.Client().CreateKey(ctx, &kms.CreateKeyRequest{}); err == nil {
			return notYet("the write succeeded")
		}
		return nil
	})
	in.awaitNextStep("free up space")
	in.addKey()
	check(t, os.Remove(filler))
	check(t, unix.Mount("none", disk, "tmpfs", unix.MS_REMOUNT, "size=100g")) // A small disk is itself a finding.
	if n.WaitServing(); n.PID() != pid {
		t.Error("the node was restarted")
	}
}

func addressesChange(in *incident) {
	const host = "127.0.0.2"
	in.scheduleBackups(daily)
	in.c.Stop()
	for _, n := range in.c.Nodes {
		file := filepath.Join(n.Dir, "config.yaml")
		settings, err := os.ReadFile(file)
		check(in.t, err)
		check(in.t, os.WriteFile(file, []byte(strings.ReplaceAll(string(settings), "127.0.0.1", host)), 0o600))
		_, port, _ := net.SplitHostPort(n.Config.APIListen)
		n.APIAddr = "https://" + net.JoinHostPort(host, port)
	}
	in.startAll()
	advice := in.awaitNextStep("lockstep cert renew")
	for _, n := range in.c.Nodes {
		in.follow(advice, "cert renew", "FILE", n.Config.APITLS.CertFile, "DIR", filepath.Dir(in.c.CACert()))
	}
	in.followDoctor("operator unseal")
}

func secretIsDestroyed(in *incident) {
	in.must("secret put kv/db password=correct-horse")
	in.scheduleBackups(daily)
	in.must("secret destroy-all kv/db --yes")
	said, err := in.run("secret get kv/db")
	if err == nil {
		in.t.Fatalf("the secret is still there: %s", said)
	}
	in.follow(said, "operator snapshot merge", "FILE", in.backups)
	if said := in.must("secret get kv/db --field password"); !strings.Contains(said, "correct-horse") {
		in.t.Errorf("the recovered secret: %s", said)
	}
}

func allAreReverted(in *incident) {
	lost := revertAll(in)
	for range 50 { // The cluster overtakes the index of the backup.
		in.addKey()
	}
	in.follow(in.followDoctor("operator snapshot merge"), "key enable", "KEY", lost)
	in.checkBackupHasEveryKey()
}

func revertedThenLost(in *incident) {
	lost := revertAll(in)
	in.poll("a backup of the reverted cluster", func(context.Context) error {
		if said, _ := in.run("operator snapshot verify " + in.backups); !strings.Contains(said, "snapshot merge") {
			return notYet("%s", said)
		}
		return nil
	})
	in.c.Kill()
	for _, n := range in.c.Nodes {
		n.Wipe()
	}
	in.startAll()
	_, last, _ := strings.Cut(in.followDoctor("operator snapshot restore "+in.backups), "Next,")
	in.follow(last, "operator snapshot merge")
	in.must("key enable " + lost)
	in.followDoctor("operator snapshot release")
}

// revertAll returns a key that only a backup has.
func revertAll(in *incident) (lost string) {
	in.c.Stop()
	for _, n := range in.c.Nodes {
		copyTree(in.t, n.DataDir(), n.DataDir()+".snapshot")
	}
	in.startAll()
	in.c.Unseal()
	lost = in.addKey()
	in.scheduleBackups(daily)
	in.c.Kill()
	for _, n := range in.c.Nodes {
		n.Wipe()
		check(in.t, os.Rename(n.DataDir()+".snapshot", n.DataDir()))
	}
	in.startAll()
	in.followDoctor("operator unseal")
	return lost
}

func holderLeaves(in *incident) {
	in.scheduleBackups(daily)
	key := in.addKey()
	said := in.must("operator snapshot restore --drill " + in.backups)
	if !strings.Contains(said, key+" "+notInBackup) {
		in.t.Fatalf("the drill does not show a missing key: %s", said)
	}
	said = in.must("operator rekey")
	in.c.Shares = nil
	for _, m := range regexp.MustCompile(`SHARE \d (\S+)`).FindAllStringSubmatch(said, -1) {
		in.c.Shares = append(in.c.Shares, m[1])
	}
	for _, m := range regexp.MustCompile(`: lockstep (operator rekey \w+)`).FindAllStringSubmatch(said, -1) {
		said = in.must(m[1])
	}
	if !strings.Contains(said, "Keep the old shares") {
		in.t.Errorf("the holders are not told to keep the old shares: %s", said)
	}
	in.checkBackupHasEveryKey()
}

func allDisksAreLost(in *incident) {
	in.awaitNextStep("backup.schedule and backup.to")
	in.scheduleBackups(daily)
	in.c.Kill()
	for _, n := range in.c.Nodes {
		n.Wipe()
	}
	in.startAll()
	in.followDoctor("operator snapshot restore " + in.backups)
	in.followDoctor("operator snapshot release")
}

func destinationIsGone(in *incident) {
	in.scheduleBackups(time.Minute) // The nodes then look every 15 seconds instead of every five minutes.
	check(in.t, os.Rename(in.backups, in.backups+".gone"))
	in.followDoctor("operator snapshot save", "FILE", "lockstep.backup")
	in.must("operator snapshot verify lockstep.backup")
	in.addKey()
	check(in.t, os.Mkdir(in.backups, 0o700))
	in.checkBackupHasEveryKey()
}

// copyTree keeps the permissions, which the nodes check.
func copyTree(t *testing.T, from, to string) {
	t.Helper()
	check(t, exec.Command("cp", "-a", from, to).Run())
}
