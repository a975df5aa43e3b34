package platform

import (
	"sync/atomic"
	"time"
)

const (
	// clockNoise is how far the wall clock and the monotonic clock may move apart without counting as a suspension.
	// time.Now reads one after the other.
	clockNoise = 100 * time.Microsecond
	// maxReadingAge bounds the error if the wall clock is set back by just the length of a suspension.
	maxReadingAge = 10 * time.Millisecond
)

// BootBound gives an upper bound on the boot clock, mostly without the system call that reading it takes. Go reads the
// wall clock and the monotonic clock without one, and a suspension advances only the first. While they keep their
// distance, the boot clock has therefore advanced as the monotonic one has. BootBound is safe for concurrent use.
type BootBound struct {
	now  func() (wall, monotonic time.Duration)
	boot func() time.Duration
	last atomic.Pointer[clockReading]
}

type clockReading struct{ wall, monotonic, boot time.Duration }

// NewBootBound returns a BootBound for the system's clocks.
func NewBootBound() *BootBound {
	start := time.Now()
	return BootBoundOf(BootClock, func() (_, _ time.Duration) {
		now := time.Now()
		return time.Duration(now.UnixNano()), now.Sub(start)
	})
}

// BootBoundOf returns a BootBound for the given clocks.
func BootBoundOf(boot func() time.Duration, now func() (wall, monotonic time.Duration)) *BootBound {
	return &BootBound{now: now, boot: boot}
}

// Latest returns a time that the boot clock had not passed when the call began. It can be some milliseconds ahead, and
// can go back. So it can tell that a lease is still valid, but never that another node's has ended. It also
// returns the wall clock.
func (b *BootBound) Latest() (boot, wall time.Duration) {
	wall, monotonic := b.now()
	if last := b.last.Load(); last != nil {
		ran := monotonic - last.monotonic
		if ran > 0 && ran < maxReadingAge && (wall-last.wall-ran).Abs() < clockNoise {
			return last.boot + ran + clockNoise, wall
		}
	}
	boot = b.boot() // It is read last, so that a pause before this line errs towards a later time.
	b.last.Store(&clockReading{wall, monotonic, boot})
	return boot, wall
}
