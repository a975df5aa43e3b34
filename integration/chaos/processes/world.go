//go:build linux

// Package processes implements a chaos.World with real processes. Each node is a 'lockstep server' process with its own
// network namespace and ext4 file system, and boto3 calls the AWS door. It needs root.
package processes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/lockstep-kms/lockstep/integration/chaos"
	"github.com/lockstep-kms/lockstep/integration/netns"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
)

// Programs holds the paths of the binaries that the machines run.
type Programs struct {
	Current  string
	Previous string
}

// Build builds the current and previous releases of the module that contains the working directory. The current binary
// goes into dir.
func Build(dir string) (p Programs, err error) {
	root, err := launch.Root()
	if err != nil {
		return p, err
	}
	p.Current = filepath.Join(dir, "lockstep")
	if err := launch.Build(context.Background(), dir, "cmd/lockstep"); err != nil {
		return p, err
	}
	p.Previous, err = testcluster.BuildRelease(root, testcluster.LastCommit)
	return p, err
}

// Run plays a schedule in a new world. The nodes' log messages are also written to trace.
func Run(p Programs, s chaos.Schedule, trace io.Writer) (chaos.Result, error) {
	w, err := New(p, s.Machines(), trace)
	if err != nil {
		return chaos.Result{}, err
	}
	result := chaos.Run(w, s, trace)
	return result, w.Close()
}

// World holds the machines, and one more host for the users.
type World struct {
	*boto
	network  *netns.Network
	users    *netns.Host
	machines []*machine
	cleanups []func() error
}

var (
	_ chaos.World     = (*World)(nil)
	_ chaos.AWSClient = (*World)(nil)
)

// New creates a world whose nodes write their messages to logs. The error is netns.ErrUnavailable if this machine lacks
// a prerequisite.
func New(p Programs, machines int, logs io.Writer) (_ *World, err error) {
	network, err := netns.New(machines + 1)
	if err != nil {
		return nil, err
	}
	w := &World{network: network, users: network.Hosts[machines]}
	defer func() {
		if err != nil {
			err = errors.Join(err, w.Close())
		}
	}()
	if err := errors.Join(netns.Need("mkfs.ext4", "e2fsprogs"), netns.Need("mount", "mount"), netns.Need("fsfreeze", "util-linux")); err != nil {
		return nil, err
	}
	dir, sweep, err := TempDir()
	if err != nil {
		return nil, err
	}
	w.cleanups = append(w.cleanups, sweep)
	logger := log.New(logs, "", 0)
	for i, host := range network.Hosts[:machines] {
		d, err := newDisk(filepath.Join(dir, strconv.Itoa(i)))
		if err != nil {
			return nil, err
		}
		m := &machine{number: i, programs: p, host: host, disk: d, logs: logger, answered: make(chan struct{})}
		w.machines, w.cleanups = append(w.machines, m), append(w.cleanups, m.close)
	}
	if w.boto, err = startBoto(w.users); err != nil {
		return nil, err
	}
	w.cleanups = append(w.cleanups, w.boto.close)
	return w, nil
}

// Close kills the nodes and removes their disks. An error means that the test setup itself failed, and that the run's
// result cannot be trusted.
func (w *World) Close() (err error) {
	for i := len(w.cleanups) - 1; i >= 0; i-- {
		err = errors.Join(err, w.cleanups[i]())
	}
	w.network.Close()
	return err
}

// sweeper is a shell script that cleans up once its input ends. It must thaw the disks, because not even SIGKILL ends a
// process that is blocked on a frozen disk.
const sweeper = `read -r nothing
for disk in "$1"/*/; do
	if mountpoint -q "$disk"; then
		fsfreeze --unfreeze "$disk" 2>/dev/null
		umount --lazy "$disk"
	fi
done
rm -rf "$1"`

// TempDir creates a temporary directory. A separate process removes the directory and the disks in it. That happens
// when the returned function is called, or when this process ends for any reason.
func TempDir() (dir string, sweep func() error, err error) {
	if dir, err = os.MkdirTemp("", "lockstep-processes-"); err != nil {
		return "", nil, err
	}
	cmd := exec.Command("sh", "-c", sweeper, "sweeper", dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // A new session keeps Ctrl-C away from the sweeper.
	// The sweeper inherits standard error. A parent that reads this process's standard error until EOF thus also waits
	// for the cleanup to finish.
	cmd.Stderr = os.Stderr
	alive, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return "", nil, errors.Join(err, os.Remove(dir))
	}
	return dir, func() error {
		if err := errors.Join(alive.Close(), cmd.Wait()); err != nil {
			return fmt.Errorf("removing %s: %w", dir, err)
		}
		return nil
	}, nil
}

// Machine implements chaos.World.
func (w *World) Machine(i int) chaos.Machine { return w.machines[i] }

// Link implements chaos.World.
func (w *World) Link(from, to int, l chaos.Link) error {
	if l.Cut {
		l.Loss = 100
	}
	return w.network.Link(w.machines[from].host, w.machines[to].host,
		netns.Link{Loss: l.Loss, Delay: l.Latency, Jitter: l.Delay})
}

// Dial implements chaos.World.
func (w *World) Dial(ctx context.Context, addr string) (net.Conn, error) {
	for _, m := range w.machines {
		if strings.HasPrefix(addr, m.host.IP.String()+":") {
			conn, err := w.users.Dial(ctx, addr)
			if err != nil {
				return nil, err
			}
			return watchedConn{conn, m.answered}, nil
		}
	}
	return nil, fmt.Errorf("no machine has the address %s", addr)
}

// watchedConn is a user's connection. Whenever the node has sent data, it signals on its channel.
type watchedConn struct {
	net.Conn
	answered chan<- struct{}
}

func (c watchedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		select {
		case c.answered <- struct{}{}:
		default:
		}
	}
	return n, err
}

func run(program string, args ...string) error {
	cmd := exec.Command(program, args...)
	if said, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", cmd, err, said)
	}
	return nil
}
