// Package launch builds the programs of this repository and runs them as child processes, for tests and benchmarks.
//
// The package may import only the standard library, because the module integration/clients includes it through symbolic
// links. That module cannot import this package: depending on Lockstep's module would change the versions of the
// clients that it tests.
package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Root returns the top directory of Lockstep's source. It searches the working directory and its parents.
func Root() (string, error) {
	const module = "module github.com/lockstep-kms/lockstep"
	dir, err := os.Getwd()
	for ; err == nil; dir = filepath.Dir(dir) {
		goMod, _ := os.ReadFile(filepath.Join(dir, "go.mod")) // Most directories have no go.mod.
		if first, _, _ := strings.Cut(string(goMod), "\n"); strings.TrimSpace(first) == module {
			return dir, nil
		}
		if dir == filepath.Dir(dir) {
			err = errors.New("the product's source is not in this directory or above it")
		}
	}
	return "", err
}

// Build compiles programs of the product's module, such as "cmd/lockstep", into dir. In a test, a change to their
// source invalidates the cached result.
func Build(ctx context.Context, dir string, programs ...string) error {
	root, err := Root()
	if err != nil {
		return err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	var packages []string
	for _, program := range programs {
		packages = append(packages, "./"+program)
	}
	if err := dependOnSource(ctx, root, packages); err != nil {
		return err
	}
	// Leaving out the debug information halves the time of linking.
	args := []string{"build", "-ldflags=-w", "-o", dir + string(filepath.Separator)}
	_, err = runGo(ctx, root, append(args, packages...))
	return err
}

// LeanHTTP names the only LOCKSTEP_* variable that child processes inherit from a test. It lets the same test run with
// and without the node's faster HTTP parser.
const LeanHTTP = "LOCKSTEP_LEAN_HTTP"

// NoProfiles returns the variables that hide the developer's own profiles and logins from a child. The go command keeps
// its settings, which lie beside them.
func NoProfiles() []string {
	config, _ := os.UserConfigDir()
	return []string{"XDG_CONFIG_HOME=" + filepath.Join(os.TempDir(), "lockstep-tests-have-no-profiles"),
		"GOENV=" + cmp.Or(os.Getenv("GOENV"), filepath.Join(config, "go", "env"))}
}

// Environ returns the environment without anything that could point a child at the developer's own cluster.
func Environ() []string {
	return slices.DeleteFunc(append(os.Environ(), NoProfiles()...), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return name != LeanHTTP && (strings.HasPrefix(name, "LOCKSTEP_") || strings.HasPrefix(name, "AWS_"))
	})
}

// Process is a child process. Its methods are safe for concurrent use.
type Process struct {
	cmd  *exec.Cmd
	done chan struct{} // closed when the process has ended
	err  error         // how the process ended; valid once done is closed
}

// Start starts a command and watches for its end.
func Start(cmd *exec.Cmd) (*Process, error) {
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return Watch(cmd), nil
}

// Watch returns a Process for a command that the caller has already started, for example in a network namespace.
func Watch(cmd *exec.Cmd) *Process {
	p := &Process{cmd: cmd, done: make(chan struct{})}
	go func() {
		p.err = cmd.Wait()
		close(p.done)
	}()
	return p
}

// PID returns the process id.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Signal sends a signal. It does nothing if the process has ended.
func (p *Process) Signal(signal os.Signal) { _ = p.cmd.Process.Signal(signal) }

// Running reports whether the process has not ended yet.
func (p *Process) Running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Wait waits for the process to exit and returns the error of exec.Cmd.Wait.
func (p *Process) Wait() error {
	<-p.done
	return p.err
}

// WaitOrKill waits for a process that was asked to stop. It kills the process once limit has passed.
func (p *Process) WaitOrKill(limit time.Duration) error {
	select {
	case <-p.done:
		return p.err
	case <-time.After(limit):
		p.Kill()
		return fmt.Errorf("%s did not stop within %v and was killed", filepath.Base(p.cmd.Path), limit)
	}
}

// Kill kills the process and returns when it is gone.
func (p *Process) Kill() {
	p.Signal(os.Kill)
	<-p.done
}

// Await calls the function ready until it returns true. It fails if the process or ctx ends first, or once limit has
// passed.
func (p *Process) Await(ctx context.Context, limit time.Duration, ready func() bool) error {
	name, deadline, poll := filepath.Base(p.cmd.Path), time.After(limit), time.NewTicker(25*time.Millisecond)
	defer poll.Stop()
	for !ready() {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-p.done:
			return fmt.Errorf("%s ended before it was ready: %v", name, p.err)
		case <-deadline:
			return fmt.Errorf("%s was not ready after %v", name, limit)
		case <-poll.C:
		}
	}
	return nil
}
