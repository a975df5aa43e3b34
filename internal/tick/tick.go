// Package tick schedules a node's periodic work. Waking a process costs far more than any of its periodic checks, so
// all ticks fall on multiples of their period by the wall clock. One wake-up then serves many tasks, and calls from
// nodes whose clocks agree arrive together.
//
// The wall clock determines only where within a period a tick falls. Even if the clock jumps, no wait is noticeably
// longer than its period.
package tick

import (
	"context"
	"time"
)

// Until returns the time until the next multiple of period. It skips a multiple that is only a moment away, so that a
// timer that fires slightly early by the wall clock does not tick twice.
func Until(period time.Duration) time.Duration {
	now := time.Now()
	return now.Add(period + period/64).Truncate(period).Sub(now)
}

// Next returns a channel that receives at the next multiple of period.
func Next(period time.Duration) <-chan time.Time { return time.After(Until(period)) }

// Wait waits for the next multiple of period. It returns false if ctx ends first.
func Wait(ctx context.Context, period time.Duration) bool {
	select {
	case <-Next(period):
		return true
	case <-ctx.Done():
		return false
	}
}
