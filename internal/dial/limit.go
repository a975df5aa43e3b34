package dial

import (
	"context"
	"sync"
	"time"
)

// limit is a context with a timer that stands still during lookups.
type limit struct {
	context.Context // for its values

	// ended is hidden from derived contexts, which would otherwise report a timeout as a cancellation.
	ended context.Context

	mu      sync.Mutex
	timer   *time.Timer
	lookups int
	left    time.Duration // as of since
	since   time.Time
}

type limitKey struct{}

// WithTimeout is like context.WithTimeout, but up to maxWait of this package's lookups does not count. A lookup
// postpones the context's deadline, and with it any later one of a derived context.
func WithTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	capped, cancel := context.WithTimeout(ctx, timeout+maxWait)
	ended, end := context.WithCancelCause(capped)
	l := &limit{Context: context.WithoutCancel(ctx), ended: ended, left: timeout, since: time.Now(),
		timer: time.AfterFunc(timeout, func() { end(context.DeadlineExceeded) })}
	return context.WithValue(l, limitKey{}, l), cancel
}

// Deadline implements context.Context.
func (l *limit) Deadline() (time.Time, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	own := l.since.Add(l.left)
	if l.lookups > 0 {
		own = time.Now().Add(l.left)
	}

	if parents, ok := l.ended.Deadline(); ok && parents.Before(own) {
		return parents, true
	}
	return own, true
}

// Done implements context.Context.
func (l *limit) Done() <-chan struct{} { return l.ended.Done() }

// Err implements context.Context.
func (l *limit) Err() error {
	if context.Cause(l.ended) == context.DeadlineExceeded {
		return context.DeadlineExceeded
	}
	return l.ended.Err()
}

// pauseLimit stops the clock of WithTimeout, if ctx has one.
func pauseLimit(ctx context.Context) (resume func()) {
	l, ok := ctx.Value(limitKey{}).(*limit)
	if !ok {
		return func() {}
	}

	l.addLookups(1)
	return func() { l.addLookups(-1) }
}

func (l *limit) addLookups(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lookups == 0 {
		l.timer.Stop()
		l.left -= time.Since(l.since)
	}

	l.lookups += n
	if l.lookups == 0 {
		l.since = time.Now()
		l.timer.Reset(l.left)
	}
}
