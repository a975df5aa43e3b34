// Package tick times what a node does again and again. Waking a process costs far more than any of its periodic looks, so all of them fall on
// multiples of their period by the wall clock: one wake-up serves many, and the calls of nodes whose clocks agree arrive together.
//
// The wall clock only chooses the phase. However it is set, no wait is noticeably longer than its period.
package tick

import (
	"context"
	"time"
)

// Until returns the time until the next multiple of period. One that is all but there is skipped: a timer that fires a moment early, by
// the wall clock, must not make two beats of one.
func Until(period time.Duration) time.Duration {
	now := time.Now()
	return now.Add(period + period/64).Truncate(period).Sub(now)
}

// Next returns a channel that receives at the next multiple of period.
func Next(period time.Duration) <-chan time.Time { return time.After(Until(period)) }

// Wait waits for the next multiple of period; false when ctx ended first.
func Wait(ctx context.Context, period time.Duration) bool {
	select {
	case <-Next(period):
		return true
	case <-ctx.Done():
		return false
	}
}
