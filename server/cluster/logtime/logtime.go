// Package logtime derives the timestamps of log entries from the voters' clocks, so that a single wrong clock cannot
// shift log time.
package logtime

import (
	"slices"
	"time"
)

const (
	jumpThreshold = 2 * time.Second  // A clock that deviates this much from the elapsed time has jumped.
	maxSampleAge  = 10 * time.Second // Older samples are ignored.
	maxStampLead  = 30 * time.Second // Timestamps go back to the median if they are this far ahead of it.
)

// Sample is a reading of a node's wall clock. Boot is the reading of the local boot clock, a monotonic clock that keeps
// running during suspend, at the same moment.
type Sample struct {
	Wall int64 // Unix time in milliseconds
	Boot time.Duration
}

// At extrapolates the sampled wall clock to the given boot time.
func (s Sample) At(boot time.Duration) int64 { return s.Wall + (boot - s.Boot).Milliseconds() }

// Clocks holds the leader's samples of the voters' clocks. Timestamps follow the median of the clocks and the elapsed
// time, never a single clock.
type Clocks struct {
	samples    map[string]Sample // by node id
	lastMedian Sample            // the last median that a majority supported
	lastStamp  int64             // the last stamp returned by Next
	// JumpedAt is the boot time at which a clock was last seen to jump, or 0 if none has jumped under this leader.
	JumpedAt time.Duration
}

// New returns the Clocks of a newly elected leader. logTime is the timestamp of the last log entry, and the parameter
// now is a reading of the boot clock. Timestamps advance from logTime until a majority has reported its clocks.
func New(logTime int64, now time.Duration) Clocks {
	return Clocks{samples: map[string]Sample{}, lastMedian: Sample{Wall: logTime, Boot: now}, lastStamp: logTime}
}

// Note stores a sample and checks whether that node's clock has jumped.
func (c *Clocks) Note(id string, s Sample) {
	if old, ok := c.samples[id]; ok {
		if moved := s.Wall - old.At(s.Boot); moved > jumpThreshold.Milliseconds() ||
			-moved > jumpThreshold.Milliseconds() {
			c.JumpedAt = s.Boot
		}
	}
	c.samples[id] = s
}

// recent returns the voters' wall clocks, extrapolated to the given boot time. It skips voters without a fresh sample.
func (c *Clocks) recent(voters []string, now time.Duration) (walls []int64) {
	for _, id := range voters {
		if s, ok := c.samples[id]; ok && now-s.Boot <= maxSampleAge {
			walls = append(walls, s.At(now))
		}
	}
	return walls
}

// Median returns the voters' median clock at the given boot time. The previous median advances with the elapsed time,
// and is corrected only as far as a majority of all voters agree. One wrong clock therefore cannot move it in either
// direction, even while another voter is down.
func (c *Clocks) Median(voters []string, now time.Duration) int64 {
	if walls := c.recent(voters, now); len(walls) > len(voters)/2 {
		slices.Sort(walls)
		majority := len(voters)/2 + 1
		earliest, latest := walls[len(walls)-majority], walls[majority-1]
		c.lastMedian = Sample{Wall: min(max(c.lastMedian.At(now), earliest), latest), Boot: now}
	}
	return c.lastMedian.At(now)
}

// Next returns the timestamp for an entry that is logged now, which is normally the median. If the median is slightly
// behind the previous timestamp, Next repeats that timestamp. If it is more than maxStampLead behind, Next goes back to
// the median. The state machine's own time follows such a step back only when an operator requests it.
func (c *Clocks) Next(voters []string, now time.Duration) int64 {
	if median := c.Median(voters, now); median > c.lastStamp || c.lastStamp-median > maxStampLead.Milliseconds() {
		c.lastStamp = median
	}
	return c.lastStamp
}

// Due reports whether a majority of the voters say that t has passed.
func (c *Clocks) Due(voters []string, now time.Duration, t int64) bool {
	n := 0
	for _, wall := range c.recent(voters, now) {
		if wall >= t {
			n++
		}
	}
	return n > len(voters)/2
}
