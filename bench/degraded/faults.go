//go:build linux

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/lockstep-kms/lockstep/integration/chaos"
	"github.com/lockstep-kms/lockstep/integration/netns"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
)

type fault struct {
	inject func() error
	holds  func() bool // observes the fault's effect
}

func (c *cluster) faults(ctx context.Context) map[string]fault {
	signal := func(s syscall.Signal) func() error {
		return func() error { return syscall.Kill(c.Nodes[c.faulty].PID, s) }
	}
	disk := func(d chaos.Disk) func() error { return func() error { return c.disks[c.faulty](d) } }
	health := func(i int) launch.Health {
		h, _ := c.Health(ctx, c.Nodes[i]) // The zero value confirms no fault.
		return h
	}
	seal := func() error {
		return c.Call(ctx, http.MethodPost, c.Nodes[c.faulty].URL+"/v1/sys/seal", "{}", new(any))
	}
	return map[string]fault{
		"killed":  {signal(syscall.SIGKILL), c.exited},
		"stopped": {signal(syscall.SIGTERM), c.exited},
		"frozen":  {signal(syscall.SIGSTOP), c.frozen},
		"sealed":  {seal, func() bool { return health(c.faulty).Sealed }},
		"cut-off": {func() error { return c.link(netns.Link{Loss: 100}) }, func() bool {
			h := health(c.faulty)
			return h.Initialized && !h.Writes && h.AppliedIndex < health((c.faulty+1)%len(c.Nodes)).AppliedIndex
		}},
		"full": {disk(chaos.DiskFull), func() bool { return bytes.Contains(c.probeDisk(), []byte("No space left")) }},
		"slow": {disk(chaos.DiskSlow), func() bool {
			for range 30 { // A write is held up for a random time, of at most 250 ms.
				if begun := time.Now(); len(c.probeDisk()) == 0 && time.Since(begun) > 150*time.Millisecond {
					return true
				}
			}
			return false
		}},
	}
}

func (c *cluster) exited() bool { return syscall.Kill(c.Nodes[c.faulty].PID, 0) != nil }

func (c *cluster) frozen() bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.Nodes[c.faulty].PID))
	return bytes.Contains(status, []byte("State:\tT"))
}

// link sets both directions of the faulty node's links.
func (c *cluster) link(l netns.Link) (err error) {
	for _, other := range c.network.Hosts {
		if h := c.network.Hosts[c.faulty]; h != other {
			err = errors.Join(err, c.network.Link(h, other, l), c.network.Link(other, h, l))
		}
	}
	return err
}

// probeDisk writes to the faulty node's disk and returns the error message. Another process writes, because this one
// could not be killed while it waits for a frozen disk.
func (c *cluster) probeDisk() []byte {
	cmd := exec.Command("dd", "if=/dev/zero", "of=probe", "bs=64K", "count=1", "oflag=append", "conv=notrunc",
		"status=none")
	cmd.Dir, cmd.Env = c.dirs[c.faulty], []string{"LC_ALL=C"}
	message, _ := cmd.CombinedOutput()
	return message
}

// condition tells whether the faulty node still serves, in which case a change may have to wait for it.
func (c *cluster) condition(ctx context.Context) string {
	if c.exited() || c.frozen() {
		return "does not run"
	}
	switch h, err := c.Health(ctx, c.Nodes[c.faulty]); {
	case err != nil:
		return "does not respond"
	case h.Serves:
		return "serves"
	default:
		return "does not serve: " + h.Reason
	}
}

// repair ends any fault and restarts the faulty node.
func (c *cluster) repair(ctx context.Context) error {
	if err := errors.Join(c.disks[c.faulty](chaos.DiskHealthy), c.link(netns.Link{})); err != nil {
		return err
	}
	for c.Kill(c.faulty) == nil {
		time.Sleep(10 * time.Millisecond)
	}
	if ctx.Err() != nil {
		return nil
	}
	if err := c.Restart(ctx, c.faulty); err != nil {
		return err
	}
	return c.AwaitReady(ctx)
}
