package cluster

import (
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/server/cluster/logtime"
)

type systemClock struct{}

// Wall implements Clock.
func (systemClock) Wall() time.Time { return time.Now() }

// Boot implements Clock.
func (systemClock) Boot() time.Duration { return platform.BootClock() }

// A node whose clock differs from the voters' median by more than clockTolerance does no scheduled work.
const clockTolerance = 10 * time.Second

func (n *Node) voterIDs() (ids []string) {
	for _, s := range n.raft.Voters() {
		ids = append(ids, string(s.ID))
	}
	return ids
}

// noteClock records the wall clock that a voter reported. boot is this node's Clock.Boot halfway between the request
// and the response.
func (n *Node) noteClock(g *leadership, id string, wall int64, boot time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.clocks.Note(id, logtime.Sample{Wall: wall, Boot: boot})
}

func (n *Node) noteOwnClock(g *leadership) {
	n.noteClock(g, n.nodeID, n.clock.Wall().UnixMilli(), n.clock.Boot())
}

// nextTimestamp returns the timestamp, in Unix ms, for a log entry that the leader appends now.
func (n *Node) nextTimestamp(g *leadership) int64 {
	voters := n.voterIDs()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.clocks.Next(voters, n.clock.Boot())
}

// votersMedianTime returns the voters' median clock at this moment.
func (n *Node) votersMedianTime(g *leadership) int64 { return n.medianAt(g, n.clock.Boot()) }

func (n *Node) medianAt(g *leadership, boot time.Duration) int64 {
	voters := n.voterIDs()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.clocks.Median(voters, boot)
}

// LogNow estimates the log time, in Unix milliseconds, that a proposal made now would get. Log time is the time of the
// log's entries. It stays ahead after clocks that ran ahead are corrected, so use Clock for dates.
func (n *Node) LogNow() int64 { return max(n.fsm.View().LogTime(), n.Clock()) }

// Clock returns this node's estimate of the voters' median clock in Unix milliseconds. Until there is an estimate, it
// returns the time of the last applied log entry.
func (n *Node) Clock() int64 {
	if g := n.leadership.Load(); g != nil {
		return n.votersMedianTime(g)
	}
	if line := n.medianClock.Load(); line != nil {
		return line.At(n.clock.Boot())
	}
	return n.fsm.View().LogTime()
}

// LogTimeAhead returns how far the time of the last applied log entry is ahead of the voters' clocks, or 0 if the
// difference is within fsm.TimeAhead.
func (n *Node) LogTimeAhead() time.Duration {
	if ahead := n.fsm.View().LogTime() - n.Clock(); ahead > fsm.TimeAhead {
		return time.Duration(ahead) * time.Millisecond
	}
	return 0
}

// clockOffset returns the offset of this node's clock from the voters' median, as last reported by the leader.
func (n *Node) clockOffset() (offset time.Duration, known bool) {
	line := n.medianClock.Load()
	if line == nil {
		return 0, false
	}
	return time.Duration(n.clock.Wall().UnixMilli()-line.At(n.clock.Boot())) * time.Millisecond, true
}

// clockOK reports whether this node's clock is known to agree with the voters' median.
func (n *Node) clockOK() bool {
	offset, known := n.clockOffset()
	return known && offset.Abs() <= clockTolerance
}

// clocksSettled reports whether at least Timing.SettleDelay has passed since the last election and the last clock jump.
func (n *Node) clocksSettled(g *leadership) bool {
	now := n.clock.Boot()
	g.mu.Lock()
	defer g.mu.Unlock()
	return now-g.electedAt >= n.timing.SettleDelay &&
		(g.clocks.JumpedAt == 0 || now-g.clocks.JumpedAt >= n.timing.SettleDelay)
}

// Due reports, on the leader, whether a majority of the voters agree that t (Unix milliseconds) has passed. It returns
// false shortly after an election or a clock jump, or if this node's clock disagrees with the voters. Irreversible work
// must check Due before it is proposed.
func (n *Node) Due(t int64) bool {
	g := n.leadership.Load()
	if g == nil || !n.clockOK() || !n.clocksSettled(g) {
		return false
	}
	voters := n.voterIDs()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.clocks.Due(voters, n.clock.Boot(), t)
}
