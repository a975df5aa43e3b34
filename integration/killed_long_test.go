//go:build long

package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
)

// walk runs a command of the program again and again, each time in a fresh copy of a directory, and kills it where it is about to change something on the
// disk: at the first such system call, then at the second, and so on until nothing is left to kill. After each kill afterwards looks at the copy.
func walk(t *testing.T, dir string, command []string, afterwards func(dir, step string)) {
	t.Helper()
	if err := exec.Command("strace", "-o", os.DevNull, "true").Run(); err != nil {
		if os.Getenv("CI") != "" {
			t.Fatal("strace(1) is not here or may not trace: ", err)
		}
		t.Skip("strace(1) is not here or may not trace: ", err)
	}
	kills := 0
	for _, call := range []string{"openat", "write", "pwrite64", "ftruncate", "fsync", "fdatasync", "mkdirat", "renameat", "unlinkat"} {
		for i := 1; ; i++ {
			step := fmt.Sprint(call, " ", i)
			copied := filepath.Join(t.TempDir(), "copy")
			check(t, os.CopyFS(copied, os.DirFS(dir)))
			cmd := exec.CommandContext(t.Context(), "strace", append([]string{"-f", "-o", os.DevNull, "-e", "trace=" + call, "-e", fmt.Sprintf("inject=%s:signal=KILL:when=%d", call, i), testcluster.Binary(t)}, command...)...)
			cmd.Dir = copied
			if cmd.Run() == nil {
				break // it has come to its end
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

// in runs a command in a directory.
func in(t *testing.T, dir string, command ...string) (string, error) {
	cmd := exec.CommandContext(t.Context(), testcluster.Binary(t), command...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// TestRecoverKilled kills 'operator recover' wherever it changes the directory that is left: nothing that was in it is lost, and the command does its work when
// it is given again.
func TestRecoverKilled(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{})
	createKey(t, c.Client(), "all three have it")
	c.Stop()
	walk(t, c.Nodes[0].DataDir(), []string{"operator", "recover", "--data-dir", "."}, func(dir, step string) {
		for _, more := range []string{"--dry-run", "--output=json"} {
			var said struct{ Keys int }
			says(t, &said, "operator", "recover", "--data-dir", dir, more)
			if said.Keys != 1 {
				t.Errorf("killed at %s, %s finds %d keys", step, more, said.Keys)
			}
		}
	})
}

// TestCertificatesKilled kills the commands of a new CA. The certificates of before stay whole, and the command does its work when it is given again, or
// after what it says.
func TestCertificatesKilled(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, command := range [][]string{{"cert", "ca", "--out", "ca"}, {"cert", "node", "kms1", "--host", "127.0.0.1", "--ca", "ca", "--out", "certs"}} {
		if said, err := in(t, dir, command...); err != nil {
			t.Fatal(said, err)
		}
	}
	for _, command := range [][]string{{"cert", "renew", "certs/kms1.pem", "--ca", "ca"}, {"cert", "ca", "--out", "new", "--beside", "ca"}} {
		walk(t, dir, command, func(dir, step string) {
			if said, err := in(t, dir, "cert", "renew", "certs/kms1.pem", "--ca", "ca"); err != nil { // it reads both
				t.Errorf("%v killed at %s: %v: %s", command, step, err, said)
			}
			if said, err := in(t, dir, command...); err != nil {
				check(t, os.Rename(filepath.Join(dir, "new"), filepath.Join(dir, "away")))
				if again, err := in(t, dir, command...); err != nil {
					t.Errorf("%v killed at %s: %s, and after that %v: %s", command, step, said, err, again)
				}
			}
		})
	}
}
