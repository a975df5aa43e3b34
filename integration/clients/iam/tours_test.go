package iam

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
	"github.com/lockstep-kms/lockstep/integration/clients/need"
)

// runScript runs a script from testdata with a program. The script runs in its own directory, as the root of a
// dedicated cluster.
func runScript(t *testing.T, program, script string) {
	t.Helper()
	c := cluster.Start(t, cluster.Options{})
	path, err := filepath.Abs(filepath.Join("testdata", script))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, path)
	cmd.Dir = t.TempDir()
	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH"), "HOME=" + cmd.Dir, "PYTHONWARNINGS=ignore", "AWS_PAGER="}, c.Env()...)
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.HasSuffix(strings.TrimSpace(string(out)), "done") {
		t.Errorf("%s: %v\n%s", script, err, out)
	}
}

func TestBoto3(t *testing.T) {
	t.Parallel()
	for _, python := range []string{"python3", "/usr/bin/python3"} {
		if exec.Command(python, "-c", "import boto3").Run() == nil {
			runScript(t, python, "tour.py")
			return
		}
	}
	need.Missing(t, "boto3 is not installed")
}

func TestCommandLine(t *testing.T) {
	t.Parallel()
	need.Program(t, "aws")
	runScript(t, "sh", "tour.sh")
}
