//go:build long

package integration

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/wait"
)

// TestDevSites pastes what 'lockstep dev --sites 2' prints, up to the failover. It then starts dev again without that
// flag, and pastes the way back. It is not parallel, because it shares its ports with TestDev.
func TestDevSites(t *testing.T) {
	base, dir := freeBase(t, 0), t.TempDir()
	data, envFile := filepath.Join(dir, "data"), filepath.Join(dir, "env")
	paste := func(d *dev, want string) {
		t.Helper()
		wait.For(t, 10*time.Second, "the welcome", func() error {
			if !strings.Contains(d.out.String(), "Ctrl-C") {
				return os.ErrNotExist
			}
			return nil
		})
		script := ""
		for line := range strings.Lines(d.out.String()) {
			if strings.HasPrefix(line, "  ") {
				script += line
			}
		}
		sh := exec.Command("sh", "-ec", script+`"$0" decrypt < hello.encrypted`, testcluster.Binary(t))
		sh.Dir = dir
		out, err := sh.CombinedOutput()
		if err != nil || !strings.Contains(string(out), want) || !strings.HasSuffix(string(out), "hello") {
			t.Fatalf("%v, want %q:\n%s", err, want, out)
		}
	}
	d := startDev(t, base, data, envFile, "--sites", "2")
	for all, site := range map[string]string{"LOCKSTEP_ADDR": "ADDR", "LOCKSTEP_NODE_PIDS": "PIDS"} {
		if got := d.env["LOCKSTEP_SITE_A_"+site] + "," + d.env["LOCKSTEP_SITE_B_"+site]; got != d.env[all] {
			t.Errorf("the sites have %s, and %s is %s", got, all, d.env[all])
		}
	}
	paste(d, "A failover left node-0, node-1, node-2 behind.")
	if err := d.cmd.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	<-d.done
	paste(startDev(t, base, data, envFile), "Site a is the voting site")
}
