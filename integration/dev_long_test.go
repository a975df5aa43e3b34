//go:build long

package integration

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/internal/testutil/wait"
)

// TestDevLinesWork runs the curl and lockstep commands that dev prints, as a user would.
func TestDevLinesWork(t *testing.T) {
	t.Parallel()
	base, dir := freeBase(t, 1), t.TempDir()
	d := startDev(t, base, filepath.Join(dir, "data"), filepath.Join(dir, "env"))
	wait.For(t, 10*time.Second, "the end of the welcome", func() error {
		if !strings.Contains(d.out.String(), "Ctrl-C") {
			return errNotYet
		}
		return nil
	})
	var script strings.Builder
	script.WriteString("set -e\n")
	lines, killed := 0, false
	examples, exports, _ := strings.Cut(d.out.String(), "In another terminal, first:")
	if !strings.Contains(exports, "export LOCKSTEP_ADDR=") || strings.Count(exports, "\n") > 12 {
		t.Errorf("got %s, want the export lines near the end", d.out)
	}
	for line := range strings.Lines(exports + examples) {
		command, ok := strings.CutPrefix(strings.TrimRight(line, "\n"), "  ")
		if !ok {
			continue
		}
		lines++
		killed = killed || strings.HasPrefix(command, "kill -9 ")
		// The command is refused with "is running" until dev notices that the node died.
		if strings.Contains(command, " dev restart ") {
			command = "for i in $(seq 50); do " + command + " && break; sleep 0.1; done"
		}
		fmt.Fprintf(&script, "%s\n", strings.Replace(command, "curl -s ", "curl -sf ", 1))
	}
	if lines < 10 || !killed {
		t.Fatalf("only %d lines to paste:\n%s", lines, d.out)
	}
	// The timeout matters only if a command hangs.
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-c", script.String())
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s\n--- the lines\n%s", err, out, script.String())
	}
	if !strings.Contains(string(out), "hello") || !strings.Contains(string(out), `"ciphertext":"`) {
		t.Errorf("the lines printed\n%s", out)
	}
	for _, addr := range d.addrs() {
		if h, err := d.client(addr).Health(t.Context()); err != nil || !h.CanServeCrypto {
			t.Errorf("after the leader was killed and brought back %s is %+v, %v", addr, h, err)
		}
	}
}
