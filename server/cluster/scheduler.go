package cluster

import (
	"context"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
)

// urgentInterval replaces Timing.Schedule while the jobs discard an old keyring.
const urgentInterval = time.Second

// job is a function that the leader runs periodically.
type job struct {
	name string
	run  func(ctx context.Context) error
}

// Schedule adds a job. A leader whose clock agrees with the voters' median runs all jobs, one after the other, every
// Timing.Schedule. A job must check Due before it proposes an irreversible change.
func (n *Node) Schedule(name string, run func(ctx context.Context) error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.jobs = append(n.jobs, job{name, run})
}

// runJobs starts the scheduled jobs if they are due and mayRunJobs allows it.
func (n *Node) runJobs(g *leadership) {
	now, interval := n.clock.Boot(), n.timing.Schedule
	if v := n.fsm.View(); v.Discard().Urgent(v.LogTime()) {
		interval = min(interval, urgentInterval)
	}
	g.mu.Lock()
	due := now-g.lastScheduledRun >= interval
	if due {
		g.lastScheduledRun = now
	}
	g.mu.Unlock()
	if !due || !n.mayRunJobs() || !g.runningJobs.CompareAndSwap(false, true) {
		return
	}
	n.mu.Lock()
	jobs := append([]job{{"drop tombstones", func(ctx context.Context) error { return n.dropTombstones(ctx, g) }}},
		n.jobs...)
	n.mu.Unlock()
	n.tasks.Go(func() {
		defer g.runningJobs.Store(false)
		for _, j := range jobs {
			if err := j.run(g.ctx); err != nil && g.ctx.Err() == nil {
				n.log.Warn("scheduled work failed", "job", j.name, "error", err)
			}
		}
	})
}

// mayRunJobs reports whether this leader may run scheduled jobs.
func (n *Node) mayRunJobs() bool {
	if n.checkCanPropose() != nil || n.digestSplit.Load() || n.cfg.Opened.Sealed() {
		return false
	}
	if offset, known := n.clockOffset(); !known || offset.Abs() > clockTolerance {
		n.log.Warn("scheduled work is paused: this node's clock differs from the other nodes' clocks", "offset", offset)
		return false
	}
	return true
}

// dropTombstones drops the tombstones of records that were deleted more than seven days ago. It does nothing while the
// log's timestamps are ahead of the voters' clocks.
func (n *Node) dropTombstones(ctx context.Context, g *leadership) error {
	for {
		count, oldest := n.fsm.View().Tombstones()
		if count == 0 || n.LogTimeAhead() > 0 ||
			!n.Elapsed(oldest, oldest+fsm.TombstoneAge+time.Second.Milliseconds()) {
			return nil
		}
		done, err := n.apply(ctx, fsm.EncodeDropTombstones(n.nextTimestamp(g)))
		if dropped, ok := done.(fsm.Dropped); err != nil || !ok || !dropped.More {
			return err
		}
	}
}
