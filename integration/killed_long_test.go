//go:build long

package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

// killAtEachWrite runs a command repeatedly, each time in a fresh copy of dir, and kills it just before a system call
// that changes the disk. It kills at the first such call, then at the second, and so on until the command completes.
// After each kill, afterwards inspects the copy.
func killAtEachWrite(t *testing.T, dir string, command []string, afterwards func(dir, step string)) {
	t.Helper()
	if err := exec.Command("strace", "-o", os.DevNull, "true").Run(); err != nil {
		need.Missing(t, "strace(1) is not here or may not trace: %v", err)
	}
	kills := 0
	for _, call := range []string{"openat", "write", "pwrite64", "ftruncate", "fsync", "fdatasync", "mkdirat", "renameat", "unlinkat"} {
		for i := 1; ; i++ {
			step := fmt.Sprint(call, " ", i)
			copied := filepath.Join(t.TempDir(), "copy")
			check(t, os.CopyFS(copied, os.DirFS(dir)))
			cmd := exec.CommandContext(t.Context(), "strace",
				append([]string{"-f", "-o", os.DevNull, "-e", "trace=" + call, "-e",
					fmt.Sprintf("inject=%s:signal=KILL:when=%d", call, i), testcluster.Binary(t)}, command...)...)
			cmd.Dir = copied
			if cmd.Run() == nil {
				break // The command ran to completion.
			}
			afterwards(copied, step)
			kills++
			check(t, os.RemoveAll(copied))
		}
	}
	if kills < 5 {
		t.Fatalf("%v was killed %d times", command, kills)
	}
	t.Logf("%v was killed %d times", command, kills)
}

// runInDir runs a command in a directory.
func runInDir(t *testing.T, dir string, command ...string) (string, error) {
	cmd := exec.CommandContext(t.Context(), testcluster.Binary(t), command...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// TestRecoverKilled kills 'operator recover' at every change to the surviving directory. No data in the directory may
// be lost, and the command must succeed when it is run again.
func TestRecoverKilled(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{})
	createKey(t, c.Client(), "all three have it")
	c.Stop()
	killAtEachWrite(t, c.Nodes[0].DataDir(), []string{"operator", "recover", "--data-dir", "."},
		func(dir, step string) {
			for _, more := range []string{"--dry-run", "--output=json"} {
				var said struct{ Keys int }
				runForJSON(t, &said, "operator", "recover", "--data-dir", dir, more)
				if said.Keys != 1 {
					t.Errorf("killed at %s, %s finds %d keys", step, more, said.Keys)
				}
			}
		})
}

// TestCertificatesKilled kills the commands that rotate the CA. The existing certificates must stay intact, and the
// command must succeed when it is run again, or after its advice is followed.
func TestCertificatesKilled(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, command := range [][]string{{"cert", "ca", "--out", "ca"}, {"cert", "node", "kms1", "--host", "127.0.0.1", "--ca", "ca", "--out", "certs"}} {
		if said, err := runInDir(t, dir, command...); err != nil {
			t.Fatal(said, err)
		}
	}
	for _, command := range [][]string{{"cert", "renew", "certs/kms1.pem", "--ca", "ca"}, {"cert", "ca", "--out", "new", "--beside", "ca"}} {
		killAtEachWrite(t, dir, command, func(dir, step string) {
			// The command reads both the CA and the certificate.
			if said, err := runInDir(t, dir, "cert", "renew", "certs/kms1.pem", "--ca", "ca"); err != nil {
				t.Errorf("%v killed at %s: %v: %s", command, step, err, said)
			}
			if said, err := runInDir(t, dir, command...); err != nil {
				check(t, os.Rename(filepath.Join(dir, "new"), filepath.Join(dir, "away")))
				if again, err := runInDir(t, dir, command...); err != nil {
					t.Errorf("%v killed at %s: %s, and after that %v: %s", command, step, said, err, again)
				}
			}
		})
	}
}
