package chaos

import (
	"errors"
	"time"

	"github.com/lockstep-kms/lockstep/integration/chaos/check"
)

// trueTime returns the time that a correct clock would show, counted from the start of the run.
func (r *run) trueTime() time.Duration { return r.now() + r.skippedTime }

func daysPass(r *run, _ *node, days int) error { return r.skip(time.Duration(days) * day) }

func minutesPass(r *run, _ *node, minutes int) error {
	return r.skip(time.Duration(minutes) * time.Minute)
}

// skip lets time pass in a healthy, idle cluster. Simulating it could take hours, so skip advances all clocks instead,
// including the boot clocks.
func (r *run) skip(d time.Duration) error {
	world, can := r.world.(Simulation)
	if !can || !r.isAtNewestLevel() {
		return errSkip
	}
	return r.withUsersPaused(func() error {
		if err := errors.Join(r.healAll(), r.retryUntilOK("reviewing", r.cancelRevivedDeletions),
			r.copySavedStates(r.nodes...)); err != nil {
			return err
		}
		world.Skip(d)
		r.skippedTime += d
		r.withLock(func(h *check.History) { h.WaitEnds = append(h.WaitEnds, r.trueTime()) })
		return nil
	})
}

// daysOff switches all machines off for the given number of days. Unlike daysPass, it really sleeps in simulated time,
// which is fast because nothing runs in the meantime.
func daysOff(r *run, _ *node, days int) error {
	if _, can := r.world.(Simulation); !can || !r.isAtNewestLevel() {
		return errSkip
	}
	return r.withUsersPaused(func() error {
		if err := errors.Join(r.repair(), r.halt(pick(r.rng, Stop, PowerCut), r.members()...)); err != nil {
			return err
		}
		r.sleep(time.Duration(days) * day)
		return errors.Join(r.copySavedStates(r.nodes...), r.healAll())
	})
}

// sleep lets time pass while all nodes are down.
func (r *run) sleep(d time.Duration) {
	r.watchers.stop()
	time.Sleep(d)
	r.timeAllDown += d
	r.startWatching()
}

// jumpClocks offsets all wall clocks by the given number of hours, as a bad time server would. Only repairClocks undoes
// that.
func jumpClocks(r *run, _ *node, hours int) error {
	if !r.isAtNewestLevel() {
		return errSkip
	}
	return r.shiftClocks(time.Duration(hours) * time.Hour)
}

func repairClocks(r *run, _ *node, _ int) error { return r.shiftClocks(0) }

func (r *run) shiftClocks(to time.Duration) error {
	if to == r.clockOffset {
		return errSkip
	}
	for _, n := range r.nodes {
		if err := n.Clock(to-r.clockOffset, n.drift); err != nil {
			return err
		}
	}
	r.clockOffset = to
	return nil
}
