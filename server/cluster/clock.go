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
func (systemClock) Boot() time.Duration { return platform.Running() }

const clockTolerance = 10 * time.Second // off the voters' median by more: no scheduled work

func (n *Node) voterIDs() (ids []string) {
	for _, s := range n.raft.Voters() {
		ids = append(ids, string(s.ID))
	}
	return ids
}

// noteClock keeps what a voter told, halfway between question and answer.
func (n *Node) noteClock(g *leadership, id string, wall int64, boot time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.clocks.Note(id, logtime.Sample{Wall: wall, Boot: boot})
}

func (n *Node) noteOwnClock(g *leadership) {
	n.noteClock(g, n.nodeID, n.clock.Wall().UnixMilli(), n.clock.Boot())
}

// stamp is the log time, in ms, of an entry that the leader logs now.
func (n *Node) stamp(g *leadership) int64 {
	voters := n.voterIDs()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.clocks.Next(voters, n.clock.Boot())
}

// median is the voters' median clock now.
func (n *Node) median(g *leadership) int64 { return n.medianAt(g, n.clock.Boot()) }

func (n *Node) medianAt(g *leadership, boot time.Duration) int64 {
	voters := n.voterIDs()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.clocks.Median(voters, boot)
}

// LogNow is the log time in Unix milliseconds that a proposal made now would get, as far as known here. It stays ahead
// after clocks that were wrong, so dates are taken from Clock.
func (n *Node) LogNow() int64 { return max(n.fsm.View().LogTime(), n.Clock()) }

// Clock is the voters' median clock in Unix milliseconds, as far as known here, and log time before it is known.
func (n *Node) Clock() int64 {
	if g := n.leadership.Load(); g != nil {
		return n.median(g)
	}
	if line := n.timeline.Load(); line != nil {
		return line.At(n.clock.Boot())
	}
	return n.fsm.View().LogTime()
}

// Ahead returns how far log time is ahead of the voters' clocks, or 0 when that is too little to be wrong.
func (n *Node) Ahead() time.Duration {
	if ahead := n.fsm.View().LogTime() - n.Clock(); ahead > fsm.TimeAhead {
		return time.Duration(ahead) * time.Millisecond
	}
	return 0
}

// clockOffset is this node's clock against the voters' median, as the leader last told it.
func (n *Node) clockOffset() (offset time.Duration, known bool) {
	line := n.timeline.Load()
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

// calm reports whether the last election and the last jump of a clock are long enough ago.
func (n *Node) calm(g *leadership) bool {
	now := n.clock.Boot()
	g.mu.Lock()
	defer g.mu.Unlock()
	return now-g.since >= n.timing.Calm && (g.clocks.Jumped == 0 || now-g.clocks.Jumped >= n.timing.Calm)
}

// Due reports, on the leader, whether a majority of the voters say that t (Unix milliseconds) has
// passed, in calm times and by a clock of this node that agrees with theirs: what irreversible work
// has to ask before it is proposed.
func (n *Node) Due(t int64) bool {
	g := n.leadership.Load()
	if g == nil || !n.clockOK() || !n.calm(g) {
		return false
	}
	voters := n.voterIDs()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.clocks.Due(voters, n.clock.Boot(), t)
}
