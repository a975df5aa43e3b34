package cluster

import (
	"crypto/rand"
	"fmt"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/server/cluster/logtime"
)

// measurement is a period throughout which this node was the leader and was unsealed. Its length is measured with
// Clock.Boot, so that jumps of the wall clocks can be detected.
type measurement struct {
	start logtime.Sample
	last  time.Duration // Clock.Boot when watchTime last ran
}

// watchTime updates fsm.Clock, the replicated record of clock jumps and of periods during which the cluster was down or
// sealed. The leader calls it every Timing.LeaderTick. A waiting period ends only when that record says so. A clock
// jump therefore cannot cause a deletion before a leader has noticed the jump.
func (n *Node) watchTime(g *leadership) {
	v := n.fsm.View()
	if !g.notingTime.CompareAndSwap(false, true) {
		return
	}
	// While writes are blocked, nobody can cancel a deletion. This time must therefore not count toward waiting
	// periods.
	if n.checkCanPropose() != nil || n.digestSplit.Load() || v.Level() < level.Floor {
		g.measured = nil
		g.notingTime.Store(false)
		return
	}
	clock := v.ClockAt(g.clockStart)
	// If there is no Clock record yet, keep any approval of overdue work that an operator gave after g.clockStart.
	clock.Agreed = v.ClockAt(n.votersMedianTime(g)).Agreed
	next, line, write := n.detectClockJump(g, clock)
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

// detectClockJump detects jumps of the voters' clocks. It compares their median with the expected time, which comes
// from g.measured or, if that is nil, from c. It returns the updated Clock, the next value for g.measured, and whether
// the Clock needs to be written.
func (n *Node) detectClockJump(g *leadership, c fsm.Clock) (next fsm.Clock, line *measurement, write bool) {
	boot := n.clock.Boot()
	now := n.medianAt(g, boot)
	first := c.Seen == 0
	if first {
		c.Seen = g.clockStart
	}
	if n.cfg.Opened.Sealed() {
		// A sealed node cannot cancel deletions, so this time must not count toward waiting periods.
		return c, nil, first && now-c.Seen >= fsm.ClockStep
	}
	expected, before := c.Seen, g.measured
	if before != nil {
		expected = before.start.At(boot)
		// A long pause means that the machine was suspended. Nobody could cancel a deletion then, so leave the pause
		// out.
		if boot-before.last > n.timing.MaxLeaderPause {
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
	stamp := n.nextTimestamp(g)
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
		return fmt.Errorf("the state machine returned an unexpected result: %v", answer)
	}
	return nil
}

// Seen returns the record in v of the periods that do not count toward waiting periods: clock jumps, and times when the
// cluster was down or sealed.
func (n *Node) Seen(v *fsm.View) fsm.Clock { return v.ClockAt(n.Clock()) }

// Elapsed reports whether a waiting period is over, given its start and end in Unix milliseconds. The period is
// extended by clock jumps and by times when the cluster was down or sealed. As with Due, a majority of the voters must
// agree.
func (n *Node) Elapsed(from, until int64) bool {
	c := n.fsm.View().Clock()
	return c.Elapsed(from, until) && n.Due(c.End(from, until))
}
