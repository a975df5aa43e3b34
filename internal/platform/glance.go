package platform

import (
	"sync/atomic"
	"time"
)

const (
	glanceFor   = 10 * time.Millisecond  // a reading is built on for so long
	glanceSlack = 100 * time.Microsecond // Go reads its two clocks one after the other
)

// reading is Running, read just after at.
type reading struct {
	at      time.Time
	running time.Duration
}

var lastReading atomic.Pointer[reading]

// RunningAtMost is Running or a little more, mostly without a system call. It is for asking whether something has expired.
//
// Go reads two clocks without one: the monotonic clock, which stands still while the machine is suspended, and the wall clock, which does
// not. While both have advanced alike since the last reading, the machine was not suspended.
func RunningAtMost() time.Duration {
	now := time.Now()
	if last := lastReading.Load(); last != nil {
		if running, ok := last.after(now.Sub(last.at), time.Duration(now.UnixNano()-last.at.UnixNano())); ok {
			return running
		}
	}
	next := &reading{now, Running()}
	lastReading.Store(next)
	return next.running
}

// after returns Running at most, once the two clocks have advanced so far; false if they cannot tell.
func (r *reading) after(monotonic, wall time.Duration) (time.Duration, bool) {
	return r.running + monotonic + glanceSlack, monotonic >= 0 && monotonic < glanceFor && (wall-monotonic).Abs() < glanceSlack
}
