package lab

import (
	"context"
	"net"
	"os"
	"os/exec"
	"time"

	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
)

const (
	startTimeout = time.Minute      // time allowed for a server to respond
	stopTimeout  = 15 * time.Second // time allowed for a program to exit after an interrupt
)

// command returns a command that shares this process's standard error. Canceling ctx interrupts the command, and
// kills it if it has not exited after stopTimeout.
func command(ctx context.Context, env []string, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env, cmd.Stderr, cmd.WaitDelay = append(os.Environ(), env...), os.Stderr, stopTimeout
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	return cmd
}

// Stop interrupts a process and waits for it to exit. It ignores the exit status, because the process prints its own
// errors.
func Stop(p *launch.Process) {
	p.Signal(os.Interrupt)
	_ = p.WaitOrKill(stopTimeout)
}

// StartListener starts a server program, and returns once it accepts connections at address.
func StartListener(ctx context.Context, address, name string, args ...string) (*launch.Process, error) {
	p, err := launch.Start(command(ctx, nil, name, args...))
	if err != nil {
		return nil, err
	}

	err = p.Await(ctx, startTimeout, func() bool {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return false
		}
		conn.Close()
		return true
	})
	if err != nil {
		Stop(p)
		return nil, err
	}
	return p, nil
}

// Pause waits for d, unless ctx ends first.
func Pause(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
