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

func (r *Replica) voterIDs() (ids []string) {
	for _, s := range r.raft.Voters() {
		ids = append(ids, string(s.ID))
	}
	return ids
}

// noteClock keeps what a voter told, halfway between question and answer.
func (r *Replica) noteClock(g *leadership, id string, wall int64, boot time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.clocks.Note(id, logtime.Sample{Wall: wall, Boot: boot})
}

func (r *Replica) noteOwnClock(g *leadership) {
	r.noteClock(g, r.nodeID, r.clock.Wall().UnixMilli(), r.clock.Boot())
}

// stamp is the log time, in ms, of an entry that the leader logs now.
func (r *Replica) stamp(g *leadership) int64 {
	voters := r.voterIDs()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.clocks.Next(voters, r.clock.Boot())
}

// median is the voters' median clock now.
func (r *Replica) median(g *leadership) int64 { return r.medianAt(g, r.clock.Boot()) }

func (r *Replica) medianAt(g *leadership, boot time.Duration) int64 {
	voters := r.voterIDs()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.clocks.Median(voters, boot)
}

// LogNow is the log time in Unix milliseconds that a proposal made now would get, as far as known here. It stays ahead
// after clocks that were wrong, so dates are taken from Clock.
func (r *Replica) LogNow() int64 { return max(r.fsm.View().LogTime(), r.Clock()) }

// Clock is the voters' median clock in Unix milliseconds, as far as known here, and log time before it is known.
func (r *Replica) Clock() int64 {
	if g := r.leadership.Load(); g != nil {
		return r.median(g)
	}
	if line := r.timeline.Load(); line != nil {
		return line.At(r.glance())
	}
	return r.fsm.View().LogTime()
}

// Ahead returns how far log time is ahead of the voters' clocks, or 0 when that is too little to be wrong.
func (r *Replica) Ahead() time.Duration {
	if ahead := r.fsm.View().LogTime() - r.Clock(); ahead > fsm.TimeAhead {
		return time.Duration(ahead) * time.Millisecond
	}
	return 0
}

// clockOffset is this node's clock against the voters' median, as the leader last told it.
func (r *Replica) clockOffset() (offset time.Duration, known bool) {
	line := r.timeline.Load()
	if line == nil {
		return 0, false
	}
	return time.Duration(r.clock.Wall().UnixMilli()-line.At(r.clock.Boot())) * time.Millisecond, true
}

// clockOK reports whether this node's clock is known to agree with the voters' median.
func (r *Replica) clockOK() bool {
	offset, known := r.clockOffset()
	return known && offset.Abs() <= clockTolerance
}

// calm reports whether the last election and the last jump of a clock are long enough ago.
func (r *Replica) calm(g *leadership) bool {
	now := r.clock.Boot()
	g.mu.Lock()
	defer g.mu.Unlock()
	return now-g.since >= r.timing.Calm && (g.clocks.Jumped == 0 || now-g.clocks.Jumped >= r.timing.Calm)
}

// Due reports, on the leader, whether a majority of the voters say that t (Unix milliseconds) has
// passed, in calm times and by a clock of this node that agrees with theirs: what irreversible work
// has to ask before it is proposed.
func (r *Replica) Due(t int64) bool {
	g := r.leadership.Load()
	if g == nil || !r.clockOK() || !r.calm(g) {
		return false
	}
	voters := r.voterIDs()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.clocks.Due(voters, r.clock.Boot(), t)
}
