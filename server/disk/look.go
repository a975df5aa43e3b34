package disk

import (
	"sync/atomic"
	"time"
)

// probeTimeout limits the wait for a file system, which may hang.
const probeTimeout = 250 * time.Millisecond

// Probe reads a value from a file system that may hang. A hung read does not block a metrics scrape, and no second read
// starts while it is running.
type Probe[T any] struct {
	Read func() (T, error)
	busy atomic.Bool
	last atomic.Pointer[T]
}

// Now reads and returns the value. It returns nil if the read fails or times out. If a read is already running, Now
// returns the previous result.
func (l *Probe[T]) Now() *T {
	if !l.busy.CompareAndSwap(false, true) {
		return l.last.Load()
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer l.busy.Store(false)
		v, err := l.Read()
		if err != nil {
			l.last.Store(nil)
			return
		}
		l.last.Store(&v)
	}()
	timer := time.NewTimer(probeTimeout)
	defer timer.Stop()
	select {
	case <-done:
		return l.last.Load()
	case <-timer.C:
		l.last.Store(nil)
		return nil
	}
}
