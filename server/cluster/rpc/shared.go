package rpc

import (
	"context"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/transport"
)

// Shared runs f on behalf of concurrent callers, one run at a time. Callers share a run only if they asked before it
// began, so a result is never older than the call. gap is the minimum time between the starts of two runs.
type Shared[T any] struct {
	ctx context.Context
	gap time.Duration
	f   func(ctx context.Context) (T, error)

	mu        sync.Mutex
	running   bool          // guarded by mu
	next      *sharedRun[T] // guarded by mu: the run that has not started; nil if no caller waits
	lastStart time.Time     // start of the last run; owned by the runAll goroutine
}

// sharedRun is one run of f. value and err are set before done is closed.
type sharedRun[T any] struct {
	done  chan struct{}
	value T
	err   error
}

// NewShared returns a Shared that passes ctx to every run of f.
func NewShared[T any](ctx context.Context, gap time.Duration, f func(context.Context) (T, error)) *Shared[T] {
	return &Shared[T]{ctx: ctx, gap: gap, f: f}
}

// Ask waits for the result of a run that began after the call.
func (g *Shared[T]) Ask(ctx context.Context) (T, error) {
	g.mu.Lock()
	if g.next == nil {
		g.next = &sharedRun[T]{done: make(chan struct{})}
	}
	s := g.next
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

func (g *Shared[T]) runAll() {
	for more := true; more; {
		if rest := g.gap - time.Since(g.lastStart); rest > 0 {
			transport.Pause(g.ctx, rest) // If ctx ends, waiting callers get the context's error from f.
		}
		g.mu.Lock()
		s := g.next
		g.next = nil
		g.mu.Unlock()
		g.lastStart = time.Now()
		s.value, s.err = g.f(g.ctx)
		close(s.done)
		g.mu.Lock()
		more = g.next != nil
		g.running = more
		g.mu.Unlock()
	}
}
