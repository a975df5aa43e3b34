package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
)

// maxInFlight bounds the unanswered calls of a stream. A call beyond it counts as failed.
const maxInFlight = 2000

// stream makes one kind of call on a fixed schedule, so that a slow server does not get less work.
type stream struct {
	name     string
	interval time.Duration
	call     func(n int) error

	inFlight, retried atomic.Int64

	mu        sync.Mutex // guards the fields below until the stream is stopped
	latencies []time.Duration
	failed    int
	err       error // the first failure
}

// start runs the streams until stop is called, which waits for the calls in flight.
func start(ctx context.Context, streams ...*stream) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for _, s := range streams {
		wg.Go(func() {
			for n, due := 0, time.Now(); lab.Pause(ctx, time.Until(due)) == nil; n, due = n+1, due.Add(s.interval) {
				wg.Go(func() { s.do(n) })
			}
		})
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

func (s *stream) do(n int) {
	began, err := time.Now(), errors.New("too many calls are unanswered")
	if s.inFlight.Add(1) <= maxInFlight {
		err = s.call(n)
	}
	s.inFlight.Add(-1)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.latencies = append(s.latencies, time.Since(began))
	if err != nil {
		if s.failed++; s.failed == 1 {
			s.err = fmt.Errorf("a call to %s at %v failed: %w", s.name, time.Duration(n)*s.interval, err)
		}
	}
}
