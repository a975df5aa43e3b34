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
	startLimit = time.Minute      // for a server to answer
	stopLimit  = 15 * time.Second // for a program to heed an interrupt
	pollEvery  = 50 * time.Millisecond
)

// command returns a command that writes its errors where this process does. Canceling ctx stops it as Stop does.
func command(ctx context.Context, env []string, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env, cmd.Stderr, cmd.WaitDelay = append(os.Environ(), env...), os.Stderr, stopLimit
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	return cmd
}

// Stop interrupts a process and waits for its end. The process has printed its own errors.
func Stop(p *launch.Process) {
	p.Signal(os.Interrupt)
	_ = p.WaitOrKill(stopLimit)
}

// StartListener starts a program that serves on the address given by its flag -listen, a free one,
// and returns once it accepts connections.
func StartListener(ctx context.Context, name string) (p *launch.Process, address string, err error) {
	if address, err = freeAddress(); err != nil {
		return nil, "", err
	}
	if p, err = launch.Start(command(ctx, nil, name, "-listen", address)); err != nil {
		return nil, "", err
	}
	err = p.Await(ctx, startLimit, func() bool {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return false
		}
		conn.Close()
		return true
	})
	if err != nil {
		Stop(p)
		return nil, "", err
	}
	return p, address, nil
}

// freeAddress returns a loopback address nobody listens on at the moment.
func freeAddress() (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	defer l.Close()
	return l.Addr().String(), nil
}
