package cluster

import (
	"crypto/rand"
	"fmt"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/server/cluster/logtime"
)

// measurement is a stretch of time that one unsealed leader has watched on its boot clock.
type measurement struct {
	start logtime.Sample
	last  time.Duration // the boot clock at the latest tick
}

// watchTime keeps the replicated fsm.Clock up to date. The leader calls it at every tick. Every waiting period is
// checked against that record, so nothing is destroyed because of a clock jump that a leader has not yet recorded.
func (n *Node) watchTime(g *leadership) {
	v := n.fsm.View()
	if !g.notingTime.CompareAndSwap(false, true) {
		return
	}
	// No deletion can be canceled now, so this time does not count as observed.
	if n.checkCanPropose() != nil || n.split.Load() {
		g.measured = nil
		g.notingTime.Store(false)
		return
	}
	if !level.Taken(v, level.SeenTime) {
		g.clockStart = n.median(g)
		g.notingTime.Store(false)
		return
	}
	clock := v.ClockAt(g.clockStart)
	// The first Clock record must preserve a release that happened after g.clockStart.
	clock.Agreed = v.ClockAt(n.median(g)).Agreed
	next, line, write := n.readTime(g, clock)
	if !write {
		g.measured = line
		g.notingTime.Store(false)
		return
	}
	n.tasks.Go(func() {
		defer g.notingTime.Store(false)
		if err := n.putClock(g, v, next); err != nil {
			n.log.Debug("the current time could not be recorded", "error", err)
			return
		}
		g.measured = line
		if count := len(next.Gaps); count > 0 && next.Gaps[count-1].To == next.Seen {
			gap := next.Gaps[count-1]
			n.log.Warn("the clocks jumped, or the cluster was off or sealed: this time does not count towards waiting "+
				"periods",
				"from", time.UnixMilli(gap.From).UTC(), "to", time.UnixMilli(gap.To).UTC())
		}
	})
}

// readTime compares the voters' clocks with the time that this leader has measured on its boot clock or, if it has no
// measurement, with the last recorded time. It returns the next Clock, the sample to measure from, and whether the
// Clock needs to be written.
func (n *Node) readTime(g *leadership, c fsm.Clock) (next fsm.Clock, line *measurement, write bool) {
	boot := n.clock.Boot()
	now := n.medianAt(g, boot)
	first := c.Seen == 0
	if first {
		c.Seen = g.clockStart
	}
	if n.cfg.Opened.Sealed() { // No deletion can be canceled now, so this time is not recorded as observed.
		return c, nil, first && now-c.Seen >= fsm.ClockStep
	}
	expected, before := c.Seen, g.measured
	if before != nil {
		expected = before.start.At(boot)
		// The boot clock runs on while the machine is suspended, and nobody can cancel a deletion then.
		if boot-before.last > n.timing.Stall {
			expected = before.start.At(before.last)
		}
	}
	jumped := now-expected > fsm.ClockSlack || expected-now > fsm.TimeAhead
	line = &measurement{start: logtime.Sample{Wall: now, Boot: boot}, last: boot}
	if before != nil && !jumped {
		line.start = before.start
	}
	return c.Noted(expected, now), line, jumped || now-c.Seen >= fsm.ClockStep
}

// putClock writes the Clock directly to the leader's log, unless the Clock has changed since v.
func (n *Node) putClock(g *leadership, v *fsm.View, c fsm.Clock) error {
	write, guard := v.PutClock(c)
	stamp := n.stamp(g)
	t := fsm.Txn{Event: "time.noted", Based: max(stamp, v.LogTime()), Guards: []fsm.Guard{guard},
		Writes: []fsm.Write{write}}
	rand.Read(t.ID[:])
	command, err := fsm.EncodeBatch(stamp, []fsm.Txn{t})
	if err != nil {
		return err
	}
	answer, err := n.apply(g.ctx, command)
	if err != nil {
		return err
	}
	if outcomes, _ := answer.([]fsm.Outcome); len(outcomes) != 1 || outcomes[0].Status != fsm.Applied {
		return fmt.Errorf("the state machine answered %v", answer)
	}
	return nil
}

// Seen returns the state's record of how much time the cluster has observed.
func (n *Node) Seen(v *fsm.View) fsm.Clock { return v.ClockAt(n.Clock()) }

// Elapsed is like Due for the end of the wait between from and until, but time that the cluster did not observe does
// not count toward the wait.
func (n *Node) Elapsed(from, until int64) bool {
	c := n.fsm.View().Clock()
	return c.Elapsed(from, until) && n.Due(c.End(from, until))
}
