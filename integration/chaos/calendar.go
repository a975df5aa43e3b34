package chaos

import (
	"errors"
	"time"

	"github.com/lockstep-kms/lockstep/integration/chaos/check"
)

// calendar is the time that a right clock shows, counted from the beginning of the run.
func (r *run) calendar() time.Duration { return r.now() + r.skipped }

// daysPass lets so many days go by in a cluster that is whole and idle. Playing them would take hours, so all clocks
// are moved, those that count from boot too.
func daysPass(r *run, _ *node, days int) error {
	world, can := r.world.(Simulation)
	if !can || !r.levelTaken(ThisRelease) {
		return errSkip
	}
	return r.pausing(func() error {
		if err := errors.Join(r.mend(), r.until("reviewing", r.review), r.rescue(r.nodes...)); err != nil {
			return err
		}
		world.Skip(time.Duration(days) * day)
		r.skipped += time.Duration(days) * day
		r.note(func(h *check.History) { h.Waits = append(h.Waits, r.calendar()) })
		return nil
	})
}

// daysOff switches all machines off for so many days. Nothing runs meanwhile, so the simulation really waits.
func daysOff(r *run, _ *node, days int) error {
	if _, can := r.world.(Simulation); !can || !r.levelTaken(ThisRelease) {
		return errSkip
	}
	return r.pausing(func() error {
		if err := errors.Join(r.repair(), r.halt(pick(r.rng, Stop, PowerCut), r.members()...)); err != nil {
			return err
		}
		r.sleep(time.Duration(days) * day)
		return errors.Join(r.rescue(r.nodes...), r.mend())
	})
}

// sleep lets time pass while all nodes are down.
func (r *run) sleep(d time.Duration) {
	r.watchers.stop()
	time.Sleep(d)
	r.slept += d
	r.startWatching()
}

// jumpClocks sets all wall clocks off by so many hours, as a bad time server does. Only repairClocks ends that.
func jumpClocks(r *run, _ *node, hours int) error {
	if !r.levelTaken(ThisRelease) {
		return errSkip
	}
	return r.shiftClocks(time.Duration(hours) * time.Hour)
}

func repairClocks(r *run, _ *node, _ int) error { return r.shiftClocks(0) }

func (r *run) shiftClocks(to time.Duration) error {
	if to == r.shift {
		return errSkip
	}
	for _, n := range r.nodes {
		if err := n.Clock(to-r.shift, n.drift); err != nil {
			return err
		}
	}
	r.shift = to
	return nil
}
