package cluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"

	"github.com/lockstep-kms/lockstep/integration/clients/launch"
)

var built struct {
	once sync.Once
	path string
	dir  string // directory to remove at the end; empty if LOCKSTEP_BINARY is set
	err  error
}

// binary returns the path of the lockstep binary. It uses LOCKSTEP_BINARY if that is set, and otherwise builds this
// source tree, once per test process.
func binary() (string, error) {
	built.once.Do(func() {
		if built.path = os.Getenv("LOCKSTEP_BINARY"); built.path != "" {
			built.path, built.err = filepath.Abs(built.path)
			return
		}
		if built.dir, built.err = os.MkdirTemp("", "lockstep-binary-"); built.err != nil {
			return
		}
		built.path = filepath.Join(built.dir, "lockstep")
		built.err = launch.Build(context.Background(), built.dir, "cmd/lockstep")
	})
	return built.path, built.err
}

func removeBinary() {
	if built.dir != "" {
		os.RemoveAll(built.dir)
	}
}

// run runs the lockstep binary to completion and returns its standard output.
func run(env []string, stdin string, args ...string) (string, error) {
	path, err := binary()
	if err != nil {
		return "", err
	}
	cmd := exec.Command(path, args...)
	cmd.Env, cmd.Stdin = append(launch.Environ(), env...), strings.NewReader(stdin)
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("lockstep %s: %w: %s", strings.Join(args[:2], " "), err, strings.TrimSpace(stderr.String()))
	}
	return stdout.String(), nil
}

func splitEnv(kv string) (name, value string) {
	name, value, _ = strings.Cut(kv, "=")
	return name, value
}
