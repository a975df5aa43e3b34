package rpc

import (
	"context"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/transport"
)

// Shared runs f for everyone who asks, one run at a time: a run is shared by those who joined before
// it began, so its result is never older than the question. gap is the least time between the
// beginnings of two runs.
type Shared[T any] struct {
	ctx context.Context
	gap time.Duration
	f   func(ctx context.Context) (T, error)

	mu      sync.Mutex
	running bool      // guarded by mu
	next    *shot[T]  // guarded by mu: not begun; nil when nobody waits
	begun   time.Time // of the last run; belongs to who is running
}

// shot is one run; value and err are set when done is closed.
type shot[T any] struct {
	done  chan struct{}
	value T
	err   error
}

// NewShared returns a Shared whose runs end with ctx.
func NewShared[T any](ctx context.Context, gap time.Duration, f func(context.Context) (T, error)) *Shared[T] {
	return &Shared[T]{ctx: ctx, gap: gap, f: f}
}

// Ask waits for the result of a run that began after the call.
func (g *Shared[T]) Ask(ctx context.Context) (T, error) {
	g.mu.Lock()
	if g.next == nil {
		g.next = &shot[T]{done: make(chan struct{})}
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
		if rest := g.gap - time.Since(g.begun); rest > 0 {
			transport.Pause(g.ctx, rest) // closing: those who still wait get the context's error from f
		}
		g.mu.Lock()
		s := g.next
		g.next = nil
		g.mu.Unlock()
		g.begun = time.Now()
		s.value, s.err = g.f(g.ctx)
		close(s.done)
		g.mu.Lock()
		more = g.next != nil
		g.running = more
		g.mu.Unlock()
	}
}
