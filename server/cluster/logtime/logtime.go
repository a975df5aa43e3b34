// Package logtime makes the time of log entries from the voters' clocks, so that one wrong clock moves no date.
package logtime

import (
	"slices"
	"time"
)

const (
	clockJump  = 2 * time.Second  // a clock that moved so much against time passed has jumped
	clockFresh = 10 * time.Second // older samples do not count
	clockWrong = 30 * time.Second // a stamp that is so far ahead of the median is not kept up
)

// Sample is a node's wall clock at a moment of this node's boot clock.
type Sample struct {
	Wall int64 // ms
	Boot time.Duration
}

// At extrapolates the wall clock.
func (s Sample) At(boot time.Duration) int64 { return s.Wall + (boot - s.Boot).Milliseconds() }

// Clocks is what a leader knows of the voters' clocks. Stamps follow their median and time passed,
// never one clock.
type Clocks struct {
	samples map[string]Sample // by node id
	line    Sample            // the last good median
	stamp   int64             // the last stamp given
	Jumped  time.Duration     // boot time at which a clock was last seen to jump; 0: not in this leadership
}

// New begins at the log time known at the election: until a majority has told its clock,
// stamps go on from there.
func New(logTime int64, now time.Duration) Clocks {
	return Clocks{samples: map[string]Sample{}, line: Sample{Wall: logTime, Boot: now}, stamp: logTime}
}

// Note keeps a sample and sees whether that clock jumped.
func (c *Clocks) Note(id string, s Sample) {
	if old, ok := c.samples[id]; ok {
		if moved := s.Wall - old.At(s.Boot); moved > clockJump.Milliseconds() || -moved > clockJump.Milliseconds() {
			c.Jumped = s.Boot
		}
	}
	c.samples[id] = s
}

// recent returns the readings of voters at now that are fresh.
func (c *Clocks) recent(voters []string, now time.Duration) (walls []int64) {
	for _, id := range voters {
		if s, ok := c.samples[id]; ok && now-s.Boot <= clockFresh {
			walls = append(walls, s.At(now))
		}
	}
	return walls
}

// Median is the voters' median clock at now. The last median runs on, and moves only as far as a majority of all voters
// says that it is early or late. So one wrong clock moves it in neither direction, even while another voter is away.
func (c *Clocks) Median(voters []string, now time.Duration) int64 {
	if walls := c.recent(voters, now); len(walls) > len(voters)/2 {
		slices.Sort(walls)
		majority := len(voters)/2 + 1
		earliest, latest := walls[len(walls)-majority], walls[majority-1]
		c.line = Sample{Wall: min(max(c.line.At(now), earliest), latest), Boot: now}
	}
	return c.line.At(now)
}

// Next is the stamp of an entry logged now: the median. It is before an earlier stamp only when that one is far ahead:
// log time is set back to such a stamp when a person asks for it.
func (c *Clocks) Next(voters []string, now time.Duration) int64 {
	if median := c.Median(voters, now); median > c.stamp || c.stamp-median > clockWrong.Milliseconds() {
		c.stamp = median
	}
	return c.stamp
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
