package rpc

import (
	"context"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/transport"
)

// Coalescer runs f on behalf of concurrent callers, one run at a time. Callers share a run only if they asked before it
// began, so a result is never older than the call.
type Coalescer[T any] struct {
	ctx  context.Context
	pace Pace
	f    func(ctx context.Context) (T, error)

	mu      sync.Mutex
	running bool          // guarded by mu
	next    *sharedRun[T] // guarded by mu: the run that has not started; nil if no caller waits
	nextDue time.Time     // when the next run is due by pace.Gap; owned by the runAll goroutine
}

// Pace limits how often a Coalescer runs. The zero value sets no limit.
type Pace struct {
	// Gap returns the time from the start of a run with the given number of callers until the next run is due.
	Gap func(callers int) time.Duration
	// Burst is how long before it is due a run may start. The time is added to the next gap, so the average rate
	// holds. Without it, a gap below a millisecond would last as long as the system's shortest sleep.
	Burst time.Duration
}

// sharedRun is one run of f. value and err are set before done is closed.
type sharedRun[T any] struct {
	callers int // guarded by Coalescer.mu until the run starts
	done    chan struct{}
	value   T
	err     error
}

// NewCoalescer returns a Coalescer that passes ctx to every run of f.
func NewCoalescer[T any](ctx context.Context, pace Pace, f func(context.Context) (T, error)) *Coalescer[T] {
	return &Coalescer[T]{ctx: ctx, pace: pace, f: f}
}

// Ask waits for the result of a run that began after the call.
func (g *Coalescer[T]) Ask(ctx context.Context) (T, error) {
	g.mu.Lock()
	if g.next == nil {
		g.next = &sharedRun[T]{done: make(chan struct{})}
	}
	s := g.next
	s.callers++
	if !g.running {
		g.running = true
		go g.runAll()
	}
	g.mu.Unlock()
	select {
	case <-s.done:
		return s.value, s.err
	case <-ctx.Done():
		var none T
		return none, ctx.Err()
	}
}

func (g *Coalescer[T]) runAll() {
	for more := true; more; {
		if rest := time.Until(g.nextDue.Add(-g.pace.Burst)); rest > 0 {
			transport.Pause(g.ctx, rest) // If ctx ends, waiting callers get the context's error from f.
		}
		g.mu.Lock()
		s := g.next
		g.next = nil
		g.mu.Unlock()
		if g.pace.Gap != nil {
			if now := time.Now(); now.After(g.nextDue) {
				g.nextDue = now
			}
			g.nextDue = g.nextDue.Add(g.pace.Gap(s.callers))
		}
		s.value, s.err = g.f(g.ctx)
		close(s.done)
		g.mu.Lock()
		more = g.next != nil
		g.running = more
		g.mu.Unlock()
	}
}
