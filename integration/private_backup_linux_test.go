package integration

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
)

// An unprivileged operator follows the error and the page. The test itself stands in for sudo.
func TestAdviceForAPrivateBackupDirectory(t *testing.T) {
	need.Root(t, "run commands as another user")
	t.Parallel()
	r := rekeyingOf(t, testcluster.Options{Nodes: 1})
	home, err := os.MkdirTemp("", "lockstep-operator-") // Other users cannot enter t.TempDir.
	check(t, err)
	t.Cleanup(func() { os.RemoveAll(home) })

	const root, nobody = 0, 65534
	as := func(user uint32, status int, script string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
		cmd.Dir = home
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: user, Gid: user}}
		cmd.Stdin = strings.NewReader(strings.Join(r.c.Shares, "\n"))
		cmd.Env = []string{"PATH=" + home + ":/usr/bin:/bin", "LOCKSTEP_ADDR=" + r.c.Nodes[0].APIAddr,
			"LOCKSTEP_ACCESS_KEY_ID=" + r.c.AccessKeyID, "LOCKSTEP_SECRET_ACCESS_KEY=" + r.c.SecretAccessKey}

		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != status {
			t.Fatalf("%s: got %v, want status %d: %s", script, err, status, out)
		}
		return string(out)
	}
	file := "backups/" + archive.Name{Cluster: strings.Repeat("a", 32), Epoch: 1, Made: time.Now(), Node: "a"}.String()
	as(root, 0, "chmod 755 .; mkdir -m 700 backups; install "+testcluster.Binary(t)+" lockstep")
	r.mustRun("lockstep operator snapshot save "+filepath.Join(home, file), nil)

	const snapshot = "lockstep operator snapshot "
	for verb, path := range map[string]string{"verify ": "backups", "restore --drill ": "backups", "merge ": file} {
		said := as(nobody, 1, snapshot+verb+path)
		advice := regexp.MustCompile(`"(sudo .*)"\. Repeat this command with (\S+),`).FindStringSubmatch(said)
		if advice == nil {
			t.Fatalf("got %q, want the advice to make a copy", said)
		}

		as(root, 0, strings.ReplaceAll(advice[1], "sudo ", ""))
		as(nobody, 0, snapshot+verb+advice[2])
		as(nobody-1, 1, "test -r "+advice[2])
		check(t, os.RemoveAll(filepath.Join(home, advice[2])))
	}

	page := manual.Blocks(t, "../docs/operations/backups.md", "Reading the backup directory")[0]
	as(root, 0, strings.NewReplacer("sudo -u lockstep ", "", "/mnt/backups/lockstep", "backups", "FILE", file).
		Replace(page))
	as(root, 0, snapshot+"restore --drill copy.backup")
}
