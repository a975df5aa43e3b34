package cluster

import (
	"context"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
)

// job is scheduled work.
type job struct {
	name string
	run  func(ctx context.Context) error
}

// Schedule adds a job. On a leader whose clock agrees with the voters' median, run is called every
// Timing.Schedule, jobs one after the other. What cannot be undone asks Due before it proposes.
func (n *Node) Schedule(name string, run func(ctx context.Context) error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.jobs = append(n.jobs, job{name, run})
}

// work runs the jobs when it is time and the rules allow it.
func (n *Node) work(g *leadership) {
	now := n.clock.Boot()
	g.mu.Lock()
	due := now-g.worked >= n.timing.Schedule
	if due {
		g.worked = now
	}
	g.mu.Unlock()
	if !due || !n.mayWork() || !g.working.CompareAndSwap(false, true) {
		return
	}
	n.mu.Lock()
	jobs := append([]job{{"drop tombstones", func(ctx context.Context) error { return n.dropTombstones(ctx, g) }}}, n.jobs...)
	n.mu.Unlock()
	n.tasks.Go(func() {
		defer g.working.Store(false)
		for _, j := range jobs {
			if err := j.run(g.ctx); err != nil && g.ctx.Err() == nil {
				n.log.Warn("scheduled work failed", "job", j.name, "error", err)
			}
		}
	})
}

// mayWork reports whether this leader may do scheduled work.
func (n *Node) mayWork() bool {
	if n.refusesProposals() != nil || n.split.Load() || n.cfg.Opened.Sealed() {
		return false
	}
	if offset, known := n.clockOffset(); !known || offset.Abs() > clockTolerance {
		n.log.Warn("no scheduled work is done: this node's clock does not agree with the others'", "offset", offset)
		return false
	}
	return true
}

// dropTombstones drops what was deleted more than seven days of log time ago. It waits while log time is wrong.
func (n *Node) dropTombstones(ctx context.Context, g *leadership) error {
	for {
		count, oldest := n.fsm.View().Tombstones()
		if count == 0 || n.Ahead() > 0 || !n.Elapsed(oldest, oldest+fsm.TombstoneAge+time.Second.Milliseconds()) {
			return nil
		}
		done, err := n.apply(ctx, fsm.EncodeDropTombstones(n.stamp(g)))
		if dropped, ok := done.(fsm.Dropped); err != nil || !ok || !dropped.More {
			return err
		}
	}
}
