//go:build long && linux

package integration

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

func (in *incident) wantWords(said string, words ...string) {
	in.t.Helper()
	for _, w := range words {
		if !strings.Contains(said, w) {
			in.t.Fatalf("got %s, want %q", said, w)
		}
	}
}

func rekeyIsForgotten(in *incident) {
	in.scheduleBackups(daily)
	old := in.c.Shares
	fresh := regexp.MustCompile(`lockstep1\w{80,}`).FindAllString(in.must("operator rekey"), -1)
	in.c.Shares = fresh
	in.wantWords(in.must("operator rekey prove "+strings.Join(fresh, " ")), "'lockstep operator rekey finish")
	in.wantWords(in.must("doctor"), "only the old shares unseal")

	in.c.Kill()
	in.startAll()
	in.mustFail("operator unseal --cluster", "A rekey is unfinished")
	in.c.Shares = old
	in.followDoctor("operator unseal")
	in.c.Shares = fresh
	in.followDoctor("operator rekey finish")
	in.checkBackupHasEveryKey()
}

func inodesRunOut(in *incident) {
	t, n, disk := in.t, in.c.Nodes[0], in.t.TempDir()
	if err := unix.Mount("none", disk, "tmpfs", 0, "size=100g,nr_inodes=500,mode=700"); err != nil {
		need.Missing(t, "mounting a disk needs root: %v", err)
	}
	t.Cleanup(func() { check(t, unix.Unmount(disk, unix.MNT_DETACH)) })
	in.c.Stop()
	copyTree(t, n.Dir+"/.", disk)
	n.Config.DataDir, n.Config.Audit.File = filepath.Join(disk, "data"), filepath.Join(disk, "audit.jsonl")
	in.scheduleBackups(daily)

	filler := filepath.Join(disk, "filler")
	err := os.Mkdir(filler, 0o700)
	for i := 0; err == nil; i++ {
		err = os.WriteFile(filepath.Join(filler, fmt.Sprint(i)), nil, 0o600)
	}
	in.wantWords(in.awaitNextStep("of 500 inodes are free"), "delete files that are not the node's own")
	in.mustFail("doctor", n.Name)
	check(t, os.RemoveAll(filler))
}

func configurationIsCopied(in *incident) {
	in.scheduleBackups(daily)
	own, other := in.c.Nodes[1], in.c.Nodes[0]
	settings, err := os.ReadFile(filepath.Join(other.Dir, "config.yaml"))
	check(in.t, err)

	// On separate hosts, the paths are the same.
	copied := strings.NewReplacer(other.Config.PeerTLS.CertFile, own.Config.PeerTLS.CertFile,
		other.Config.PeerTLS.KeyFile, own.Config.PeerTLS.KeyFile).Replace(string(settings))
	check(in.t, os.WriteFile(filepath.Join(in.dir, "config.yaml"), []byte(copied), 0o600))
	in.mustFail("server --config config.yaml --check", "check the name setting first")
}

func wrongKeyIsScheduled(in *incident) {
	in.c.Stop()
	for _, n := range in.c.Nodes { // Only the metrics name the key.
		n.Config.MetricsToken = "the-token-of-the-operator"
	}
	in.scheduleBackups(daily)
	key := in.addKey()
	in.must("key schedule-deletion " + key)
	in.mustFail("encrypt "+key, "pending deletion")

	said, _ := in.run("doctor --metrics-token the-token-of-the-operator")
	in.wantWords(in.follow(said, "key cancel-deletion"), "lockstep key enable "+key)
	in.follow(said, "key enable")
}

// Root may open any file, so a directory stands for a file that logrotate has created for another user.
func auditFileCannotBeOpened(in *incident) {
	in.scheduleBackups(daily)
	n := in.c.Followers()[0]
	file := n.Config.Audit.File
	check(in.t, os.Rename(file, file+".1"))
	check(in.t, os.Mkdir(file, 0o700))
	check(in.t, syscall.Kill(n.PID(), syscall.SIGHUP))

	in.poll("the audit log is blocked", func(context.Context) error {
		if said, err := in.run("key list --addr " + n.APIAddr); err == nil {
			return notYet("%s", said)
		}
		return nil
	})
	in.wantWords(in.awaitNextStep("fails with: is a directory"), n.Name, "nocreate")
	check(in.t, os.Remove(file))
}

func rotatedFileIsDamaged(in *incident) {
	in.scheduleBackups(daily)
	n := in.c.Nodes[1]
	file := filepath.Join(filepath.Dir(n.Config.Audit.File), "audit-20200101T000000.000Z.jsonl.gz")
	check(in.t, os.WriteFile(file, []byte("\x1f\x8b\x08 is all that is left of a compressed file"), 0o600))
	advice := in.awaitNextStep("cannot read all of their audit files: " + n.Name)
	check(in.t, os.Remove(file))

	records, err := os.ReadFile(n.Config.Audit.File)
	check(in.t, err)
	_, middle, _ := strings.Cut(string(records[:strings.LastIndex(string(records), "\n")+1]), "\n")
	check(in.t, os.WriteFile(filepath.Join(in.dir, "rotated"), []byte(middle), 0o600))
	in.follow(advice, "audit verify", "FILE", "rotated")
}

func credentialIsLost(in *incident) {
	in.scheduleBackups(daily)
	in.must("operator root-access-key") // Nobody saves its output.
	in.poll("doctor points to the key shares", func(context.Context) error {
		if said, _ := in.run("doctor"); !strings.Contains(said, "root-access-key") {
			return notYet("%s", said)
		}
		return nil
	})

	said, _ := in.run("doctor")
	key := regexp.MustCompile(`ACCESS KEY ID (\S+) SECRET ACCESS KEY (\S+)`).FindStringSubmatch(
		in.follow(said, "operator root-access-key"))
	if key == nil {
		in.t.Fatal("the command printed no access key")
	}
	in.c.AccessKeyID, in.c.SecretAccessKey = key[1], key[2]
}
